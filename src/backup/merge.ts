/**
 * Restores all shards of a backup into one. Each shard's slots migrate to the first shard, within this
 * process, so the result has everything that a migration preserves: versions, leased keys, locks with their
 * tokens, sessions, idempotency keys and scripts.
 */
import { FitCheck } from '../memory/fit-check.ts';
import type { ShardChange } from '../store/commands/shards.ts';
import { ChunkReader } from '../store/migration/chunk-reader.ts';
import { markOf } from '../store/migration/lease-copies.ts';
import { ALL_SLOTS } from '../store/slots/ranges.ts';
import { RECOVERY_EPOCHS } from '../store/slots/recovered-map.ts';
import { highestEpoch } from '../store/slots/slot-map.ts';
import { invariant } from '../store/base/invariant.ts';
import type { StateMachine } from '../store/state-machine.ts';
import type { Cut } from './cut.ts';
import type { Loaded } from './load.ts';
import { checkMemory } from './load-backup.ts';
import { applyChange, sweepAll } from './shard-changes.ts';

export async function merge(cut: Cut): Promise<Loaded> {
  const [name = '', ...others] = cut.names;
  // A migration gives its target the later log time, which would expire keys early if it is ahead.
  const load = async (shard: string): Promise<Loaded> => {
    const part = await cut.load(shard);
    part.store.rewindTime(cut.logTime);
    return part;
  };
  const loaded = await load(name);
  const { store } = loaded;
  for (const other of others)
    if (cut.slotsOf(other).length > 0) migrate((await load(other)).store, store, cut.format);
  const { state } = store.shard;
  if (state !== null && others.length > 0) {
    const map = [{ owner: name, epoch: highestEpoch(state.map) + RECOVERY_EPOCHS, slots: ALL_SLOTS }];
    const { commonVersion, shards } = state;
    const { time, writeNumber } = store;
    const leases = markOf(store);
    const recovered = { name, shards: shards.slice(0, 1), map, commonVersion, time, writeNumber, leases };
    applyChange(store, { type: 'recover', recovered });
    sweepAll(store);
  }
  return { ...loaded, time: cut.time };
}

/** Migrates all slots of `source`, which must not be used afterwards. */
function migrate(source: StateMachine, target: StateMachine, format: number): void {
  const apply = (store: StateMachine, change: ShardChange, chunk?: string): void =>
    applyChange(store, change, format, chunk);
  const { name: from, slots } = source.shard;
  const move = { id: `merge ${from}`, from, to: target.shard.name, slots, pauseMsMax: 0, bytesPerSecond: 0 };
  apply(target, { type: 'open', move });
  apply(target, { type: 'begin' });
  const arrival = target.shard.receiving;
  invariant(arrival !== null, `the migration from ${from} has not started`);
  const of = { to: target.shard.state?.clusterId ?? '', attempt: arrival.attempt };
  apply(source, { type: 'offer', of, move });
  apply(source, { type: 'release', of, change: 0, bytesMax: Number.MAX_SAFE_INTEGER });
  const departure = source.shard.released;
  invariant(departure !== null, `the shard ${from} has not released its slots`);

  const reader = new ChunkReader(from);
  const fit = new FitCheck(target.bytes);
  while (target.shard.receiving !== null) {
    apply(target, { type: 'take' }, source.readChunk(reader, departure, arrival.position));
    const packedBytes = target.packedBytes + source.packedBytes;
    checkMemory(fit, `merging the shard ${from}`, { bytes: target.bytes, packedBytes });
  }
  apply(target, { type: 'told', attempt: arrival.attempt, pauseMs: 0 });
}
