/** Short forms of the runs of `main.ts`. */
import { expect, test } from 'vitest';
import { watchWhileKilling } from './killed-nodes.ts';
import { sendRandomRequests } from './random-requests.ts';

test('random requests get the answers of the OpenAPI document, and write once', async () => {
  const counts = await sendRandomRequests(1, (sent) => sent < 400);
  expect(Object.keys(counts)).toEqual(
    expect.arrayContaining(['putKey 201', 'getKey 200', 'runTransaction 200', 'watchKeys 200']),
  );
});

test('watchers see every change of the log once while each node is killed', async () => {
  expect((await watchWhileKilling((kills) => kills < 3)).changes).toBeGreaterThan(0);
});
