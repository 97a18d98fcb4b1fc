/** Long runs: `npm run soak -- http requests|watch [--minutes N] [--seed N] [--pause MS]`. */
import { forMinutes, soak } from '../support/soak.ts';
import { watchWhileKilling } from './killed-nodes.ts';
import { sendRandomRequests } from './random-requests.ts';

await soak({ minutes: 1, seed: 1, pause: 0 }, async ({ minutes, seed, pause }, [name]) => {
  if (name === 'watch') {
    const { kills, changes } = await watchWhileKilling(forMinutes(minutes));
    console.log(`${kills} kills; every watcher saw the ${changes} changes of the log once, in order`);
  } else if (name === 'requests') {
    const counts = await sendRandomRequests(seed, forMinutes(minutes), pause);
    for (const kind of Object.keys(counts).sort()) console.log(`${kind}: ${counts[kind]}`);
    const total = Object.values(counts).reduce((sum, count) => sum + count);
    console.log(`${total} requests, all consistent with the OpenAPI document`);
  } else throw new Error('specify the run: requests or watch');
});
