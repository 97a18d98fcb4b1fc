/** Short versions of `npm run soak -- http` and `npm run soak -- watches`. */
import { expect, test } from 'vitest';
import { runSoak } from '../../../soak/run.ts';
import { sendRandomRequests } from '../../../soak/http/random-requests.ts';
import { watches } from '../../../soak/http/watches.ts';

test('random requests get responses that match the OpenAPI document, and write at most once', async () => {
  const wanted = ['putKey 201', 'getKey 200', 'runTransaction 200', 'watchKeys 200'];
  // Every new route changes the requests of a seed, so the run continues until it has covered these.
  const counts = await sendRandomRequests(
    1,
    (sent, seen) => sent < (wanted.every((name) => name in seen) ? 400 : 2000),
  );
  expect(Object.keys(counts)).toEqual(expect.arrayContaining(wanted));
});

test('watchers see every change in the log exactly once while each node is killed in turn', async () => {
  await runSoak(watches, { rounds: 3, faultMs: 0 });
});
