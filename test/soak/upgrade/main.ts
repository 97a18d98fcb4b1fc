/**
 * Upgrades from every release and back, in each order and with each load. For work on a
 * release; takes some minutes.
 *
 *   npm run soak -- upgrade [--seed 1]
 */
import { soak } from '../../support/soak.ts';
import { PreviousRelease, RELEASES } from '../../support/release.ts';
import { upgrade } from './run.ts';

await soak({ seed: 1 }, async ({ seed }) => {
  for (const { version } of RELEASES.toReversed()) {
    await using before = await PreviousRelease.checkOut(version);
    for (const load of ['random', 'checked'] as const) {
      for (const leader of ['first', 'last'] as const) {
        console.log(`release ${version}, the leader ${leader}, ${load} commands`);
        await upgrade({ before, leader, load, seed, say: (line) => console.log(`  ${line}`) });
      }
    }
  }
});
