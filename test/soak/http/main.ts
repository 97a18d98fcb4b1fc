/** Random requests: `npm run soak -- http [--minutes N] [--seed N] [--pause MS]`. */
import { forMinutes, soak } from '../../support/soak.ts';
import { sendRandomRequests } from './random-requests.ts';

await soak({ minutes: 1, seed: 1, pause: 0 }, async ({ minutes, seed, pause }) => {
  const counts = await sendRandomRequests(seed, forMinutes(minutes), pause);
  for (const kind of Object.keys(counts).sort()) console.log(`${kind}: ${counts[kind]}`);
  const total = Object.values(counts).reduce((sum, count) => sum + count);
  console.log(`${total} requests, all consistent with the OpenAPI document`);
});
