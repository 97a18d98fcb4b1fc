/**
 * Every command of the replica test must have the same effects in a prepared transaction as in an ordinary
 * one.
 */
import { expect, test } from 'vitest';
import { hasArity } from '../../../src/store/arity.ts';
import type { Call } from '../../../src/store/command.ts';
import { NOTHING_COPIED } from '../../../src/store/migration/departures.ts';
import { dataCommandOf } from '../../../src/store/table.ts';
import { type Harness, restored, snapshotOf } from '../../../src/store/testing/harness.ts';
import { ATTEMPT, change, MOVE } from '../../../src/store/testing/moving.ts';
import { commit, newShard, prepare } from '../../../src/store/testing/participating.ts';
import { mayUseAnySlot } from '../../../src/store/slot-locks.ts';
import { Source } from '../../differential/group.ts';
import { replicatedGroups } from '../../soak/replicas/commands.ts';
import { SEED } from '../../support/seed.ts';
import { footprintOf, KeyList } from '../../../src/store/slots/footprint.ts';

const ROUNDS = 60;
const CALLS = 12;

function callWithKeys(args: readonly string[]): Call[] {
  const command = dataCommandOf(args);
  if (command === undefined || !hasArity(command, args) || command.replyVaries === true) return [];
  const call = { command, args };
  return mayUseAnySlot(call) || footprintOf(call, new KeyList()).keys.length === 0 ? [] : [call];
}

/** A shard that owns all slots never prepares a transaction, and its scripts may cover all keys. */
function shardWithoutLastSlot(): Harness {
  const shard = newShard();
  change(shard, { type: 'offer', of: ATTEMPT, move: { ...MOVE, slots: [[16_383, 16_383]] } });
  change(shard, { type: 'release', of: ATTEMPT, change: 0, bytesMax: 1_000_000 });
  const outcome = { ...NOTHING_COPIED, outcome: 'done' } as const;
  change(shard, { type: 'end', of: ATTEMPT, outcome });
  return shard;
}

function keysOf({ store }: Harness): unknown {
  const keys = Array.from(store.freeze(), ({ key, image }) => [key, image.version, image.createVersion]);
  return [store.digest('contents'), store.bytes, keys];
}

test.each(await replicatedGroups())('a commit equals its trial for the commands of $name', ({ commands }) => {
  const source = new Source(SEED);
  const [shard, twin] = [shardWithoutLastSlot(), shardWithoutLastSlot()];
  for (let round = 0; round < ROUNDS; round++) {
    const calls = Array.from({ length: CALLS }, () => source.pick(commands)(source)).flatMap(callWithKeys);
    const context = JSON.stringify(calls.map(({ args }) => args)).slice(0, 2000);
    // The prepare and the commit each take an entry and a write number.
    twin.store.databases.writeNumber++;
    expect(prepare(shard, calls, { slots: [[0, 16_382]] }).reply, context).toEqual(twin.transaction(calls));
    twin.now = shard.now += source.below(2000);
    if (source.chance(0.2))
      for (const { store } of [shard, twin]) store.replaceWith(restored(snapshotOf(store, 65_536)));
    commit(shard);
    twin.run('KVORUM.ADVANCE', '0');
    expect(keysOf(shard), context).toEqual(keysOf(twin));
  }
});
