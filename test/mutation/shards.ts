/** The guards of a move of slots. The simulator of `test/sim/shards` looks for the harm. */
import type { Edit } from './mutations.ts';

export const SHARD_GUARDS: readonly Edit[] = [
  // --- Who may run a request -------------------------------------------------------------------------------
  {
    name: 'shard-gate',
    fault: 'a shard runs requests for slots that it does not own',
    file: 'server/engine/gate.ts',
    find: 'if (slot !== NO_SLOT && !shard.owns(slot)) return ELSEWHERE;',
    replace: '',
  },
  {
    name: 'shard-gate-reads',
    fault: 'a shard answers reads of slots that it does not own',
    file: 'server/engine/requests.ts',
    find: '        this.#passGate(batch);\n        this.#run(',
    replace: '        this.#run(',
  },
  {
    name: 'shard-gate-exact',
    fault: 'writes are proposed behind a release that is not applied yet',
    file: 'server/engine/requests.ts',
    find: ': changesShard(request);',
    replace: ': false;',
  },
  {
    name: 'shard-hidden-events',
    fault: 'listeners hear of hidden keys',
    file: 'store/keyspace/keyspace.ts',
    find: 'if (!this.#common.shard.hides(key)) this',
    replace: 'this',
  },
  {
    name: 'shard-hidden-released',
    fault: 'the keys of released slots are listed until the move has ended',
    file: 'store/slots/shard.ts',
    find: ' || (departure?.epoch ?? 0) !== 0;',
    replace: ';',
  },
  // --- The handover ----------------------------------------------------------------------------------------
  {
    name: 'shard-accept-released',
    fault: 'slots are accepted that were not released',
    file: 'store/slots/chunk-reader.ts',
    find: 'const handover = isLast ? handoverOf(source, epoch) : null;',
    replace: 'const handover = progress.cursor === null ? handoverOf(source, epoch || 1000) : null;',
  },
  {
    name: 'shard-accept-complete',
    fault: 'slots are accepted before their last changes have come',
    file: 'store/slots/chunk-reader.ts',
    find: ' && progress.change === changes.last;',
    replace: ';',
  },
  {
    name: 'shard-drop-final',
    fault: 'the last chunk is accepted after the move was given up',
    file: 'store/slots/arrivals.ts',
    find: 'const arrival = databases.shard.receiving;',
    replace: 'const arrival = state.arrivals[0];',
  },
  {
    name: 'shard-back-after-drop',
    fault: 'the old owner takes slots back that were accepted',
    file: 'store/slots/departures.ts',
    find: '  else if (epoch !== 0)\n',
    replace: '  if (epoch !== 0)\n',
  },
  {
    name: 'shard-time-carried',
    fault: 'the new owner keeps its own time, and expired keys come back',
    file: 'store/slots/arrivals.ts',
    find: 'state.time = Math.max(state.time, handover.time);',
    replace: '',
  },
  {
    name: 'shard-numbers-raised',
    fault: 'the new owner counts its writes below the versions that it has taken',
    file: 'store/slots/arrivals.ts',
    find: 'databases.writeNumber = Math.max(databases.writeNumber, header.writeNumber + 1);',
    replace: '',
  },
  {
    name: 'shard-removals-raised',
    fault: 'a WATCH misses a key that came and went at the old owner',
    file: 'store/slots/arrivals.ts',
    find: 'for (const database of handover.databases) databases.at(database).raiseRemovals();',
    replace: '',
  },
  // --- The copy --------------------------------------------------------------------------------------------
  {
    name: 'shard-silent-changes',
    fault: 'a change without a new version is not copied',
    file: 'store/keyspace/keyspace.ts',
    find: 'if (this.#common.shard.isMoving) this.#common.shard.keyChanged(key, this.database, false);',
    replace: '',
  },
  {
    name: 'shard-removals-sent',
    fault: 'a key that is removed during the copy stays at the new owner',
    file: 'store/slots/chunk-reader.ts',
    find: '      item.byte(ITEM.removed);',
    replace: '      return true;',
  },
  {
    name: 'shard-flush-drops',
    fault: 'a copy goes on after the new owner was flushed',
    file: 'store/slots/shard.ts',
    find: "this.drop({ outcome: 'again', reason: FLUSHED });",
    replace: '',
  },
  {
    name: 'shard-flush-spoils',
    fault: 'a copy goes on after the old owner was flushed',
    file: 'store/slots/shard.ts',
    find: 'this.#spoil(FLUSHED);',
    replace: '',
  },
  {
    name: 'shard-snapshot-changes',
    fault: 'a restarted node has forgotten what changed during the copy',
    file: 'store/slots/shard.ts',
    find: 'of this.changes.after(0)) {',
    replace: 'of this.changes.after(Infinity)) {',
  },
  {
    name: 'shard-names-go-along',
    fault: 'idempotency keys from before a move stay behind',
    file: 'store/slots/departures.ts',
    find: "for (const key of once.keyNames()) shard.note('name', key);",
    replace: '',
  },
  // --- The sweep -------------------------------------------------------------------------------------------
  {
    name: 'shard-sweep-dropped',
    fault: 'the keys of a move that was given up stay for ever',
    file: 'store/slots/shard.ts',
    find: 'this.sweepAgain(arrival.keys);',
    replace: '',
  },
];
