/**
 * Every shard starts on the previous release and is upgraded node by node, by an operator who also tries each
 * step too early. An old node runs the current code too, but does not raise the cluster version or respond to
 * RPCs between shards.
 */
import type { Entry } from '../../../src/raft/types.ts';
import { change, orNull } from '../../../src/server/shards/node.ts';
import { decodeBatch } from '../../../src/store/encoding/batch.ts';
import { FORMAT_OF } from '../../../src/store/entry-format.ts';
import type { Group } from './group.ts';
import type { World } from './world.ts';

/** Upgrades a group. Resolves when its cluster version supports sharding. */
export async function upgrade(world: World, group: Group): Promise<void> {
  const { random, time } = world;
  let isFinalized = false;
  while (group.witness.format < FORMAT_OF.shards) {
    const node = random.pick(group.nodes);
    if (node.isAlive && !node.isOld)
      await node.unlessCrashed(orNull(change(node.shards.node, { type: 'sweep' })));
    await world.admin.forbidCrossSlot();
    await world.admin.add(world.groups[1]!);
    if (group.old.size > 0) world.count('shard add before the upgrade has ended');
    const version = group.leader?.isOld === false ? group.leader.version : null;
    if (version?.upgrade?.waitsFor.length === 0) {
      version.finalize();
      isFinalized = true;
    } else if (version !== null) world.count('finalize too early');
    const next = random.pick(group.nodes);
    const goesBack = !next.isOld && !isFinalized && random.chance(0.2);
    if (next.isAlive && (next.isOld || goesBack)) {
      group.crash(next, random.spread(5, 60));
      if (goesBack) group.old.add(next.url);
      else group.old.delete(next.url);
      world.count(goesBack ? 'node taken back to the release before' : 'node upgraded');
    }
    await time.sleep(random.spread(10, 100));
  }
}

/** Called for each entry that is proposed while a member runs the previous release. */
export function checkReadable(world: World, { name, old }: Group, { payload }: Entry): void {
  if (payload.length === 0) return;
  const isNew =
    decodeBatch(payload).format >= FORMAT_OF.shards || Buffer.from(payload).includes('kvorum.shard');
  world.check(!isNew, () => `UP: ${name} writes an entry that ${[...old].join()} can't read`);
}
