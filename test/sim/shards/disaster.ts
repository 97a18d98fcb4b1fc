/** A shard is lost for good and comes back from an old copy. An operator runs `shard recover`. */
import { snapshotOf } from '../../../src/store/testing/harness.ts';
import { call, command, type Way } from './caller.ts';
import { TAGS } from './clients.ts';
import { Group } from './group.ts';
import type { World } from './world.ts';

export async function loseAndRecover(world: World): Promise<void> {
  const { random, time, groups, oracle } = world;
  const at = random.below(groups.length);
  const lost = groups[at]!;
  await world.pause(random.spread(10, 300));
  await time.sleep(random.spread(1, 60));
  const copy = snapshotOf(lost.witness);
  await time.sleep(random.spread(30, 500));
  world.note(`${lost.name} is lost, and restored`);
  lost.end();
  const group = (groups[at] = new Group(world, lost.name, lost.urls.length, { lost, copy }));
  oracle.replace(lost, group);
  await time.sleep(random.spread(20, 200));
  await Promise.all(
    TAGS.map(async (tag) => {
      const ask = command(
        random.pick([
          ['exists', `${tag}log`],
          ['del', `${tag}flag`],
        ]),
      );
      const { kind } = await call(
        world,
        random.pick<Way>(['direct', 'proxy']),
        ask,
        random.pick(group.nodes),
      );
      world.check(kind !== 'reply', () => `FR: ${group.name} serves ${tag} from an old copy`);
    }),
  );
  await recover(world);
}

/** Repeats the command until it is answered. */
async function recover(world: World): Promise<void> {
  for (; ; await world.time.sleep(50)) {
    const recovery = await world.admin.recover();
    world.count(recovery === null ? 'recovery interrupted' : 'recovered');
    if (recovery === null) continue;
    if (recovery.lost.length > 0) world.count('recovered with lost slots');
    return;
  }
}
