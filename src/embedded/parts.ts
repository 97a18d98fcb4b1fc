/** The parts of a store that its classes share. */
import type { HeapCapacity } from '../memory/heap-capacity.ts';
import type { StateMachine } from '../store/state-machine.ts';
import type { ChangeNotifier } from './change-notifier.ts';
import type { EvictionOrder } from './eviction.ts';
import type { Journal } from './journal.ts';
import type { Settings } from './options.ts';

export interface Parts {
  readonly settings: Settings;
  readonly machine: StateMachine;
  /** Null for a store in memory. */
  readonly journal: Journal | null;
  readonly notifier: ChangeNotifier;
  /** Null if nothing is evicted. */
  readonly order: EvictionOrder | null;
  readonly heap: HeapCapacity;
  /** The `getOrSet` loads in progress, by key. Deleting a key removes its load. */
  readonly loading: Map<string, Promise<string>>;
  /** Returns the time in ms since 1970. */
  readonly now: () => number;
  /** Counts for `stats`, since the store was opened. */
  readonly counts: { sets: number; deletes: number; expired: number; evicted: number };
}
