/** Serializes a point-in-time view of the state in small slices, while writes continue. */
import { entriesOf, rdbVersionOf, searchRdbVersion } from '../files/export.ts';
import { rdbChunks } from '../formats/rdb/encoder.ts';
import type { FrozenKey } from '../store/keyspace/view.ts';
import { VERSION } from '../store/rdb/kinds.ts';
import { flagsOf } from '../store/slots/ranges.ts';
import { keySlot } from '../store/slots/slot.ts';
import type { StateMachine } from '../store/state-machine.ts';
import { hasMetDisputedString } from '../store/types/stream-node.ts';

/** Encoding a slice takes a fraction of a millisecond. */
const SLICE_BYTES = 16 * 1024;

export interface Frozen {
  /** Returns the next slice; `null` at the end. Must not be called after `close`. */
  next(): Uint8Array | null;
  /** Returns the estimated memory of the old values that are retained for this view. */
  heldBytes(): number;
  /** Releases the old values that were retained for this view. */
  close(): void;
}

/** Returns the content of a backup. */
export function freezeState(store: StateMachine): Frozen {
  const encoder = store.startSnapshot();
  return {
    next: () => encoder.next(SLICE_BYTES),
    heldBytes: () => encoder.heldBytes,
    close: () => encoder.cancel(),
  };
}

/** Returns a snapshot in Redis's format: the function libraries and, if `withKeys`, the keys. */
export function freezeRdb(store: StateMachine, withKeys: boolean): Frozen {
  const view = store.freeze();
  const libraries = [...store.meta.entries('libraries').values()];
  const keys = withKeys ? ownKeys(view, flagsOf(store.shard.slots)) : [];
  const searched = withKeys && hasMetDisputedString() ? store.freeze() : null;
  const [least, now] = [withKeys ? rdbVersionOf(store) : VERSION, store.time];
  const slices = (function* () {
    const version = searched === null ? least : yield* searchRdbVersion(searched, least);
    yield* rdbChunks(entriesOf(libraries, keys, now), now, version);
  })();
  return {
    next: () => slices.next().value ?? null,
    heldBytes: () => view.heldBytes + (searched?.heldBytes ?? 0),
    close: () => {
      searched?.close();
      view.close();
    },
  };
}

function ownKeys(view: Iterable<FrozenKey>, owned: Uint8Array): Iterable<FrozenKey> {
  return owned.includes(0) ? keysIn(view, owned) : view;
}

function* keysIn(view: Iterable<FrozenKey>, owned: Uint8Array): Generator<FrozenKey, void> {
  for (const frozen of view) if (owned[keySlot(frozen.key)] === 1) yield frozen;
}
