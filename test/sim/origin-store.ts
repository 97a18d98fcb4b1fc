/** Separate from `origin.ts`, because the core world does not load the store. */
import { StateMachine } from '../../src/store/state-machine.ts';
import type { Origin } from './origin.ts';

/** Returns an empty store whose counters are those of the origin. */
export function storeAt({ index, writeNumber }: Origin): StateMachine {
  const store = new StateMachine();
  if (index === 0) return store;
  store.beginEntry(index, 0);
  store.endEntry();
  store.databases.writeNumber = writeNumber;
  return store;
}
