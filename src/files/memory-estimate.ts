/** Finds the memory that the data of a file counts as, by running its commands on a store of bounded size. */
import type { ReadCommand } from '../formats/format.ts';
import { checkOwnCommand } from '../formats/replay/checks.ts';
import { allowanceWith } from '../store/budget.ts';
import { DATABASES_MAX, FORMAT_MAX } from '../store/entry-format.ts';
import { hasKeys } from '../store/key-specs.ts';
import { noReply } from '../store/reply.ts';
import { StateMachine } from '../store/state-machine.ts';
import { dataCommandOf } from '../store/table.ts';
import { bytesOf } from '../store/types/value.ts';

/** The store is then replaced by an empty one, so a later change to one of its keys counts as a new key. */
const STORE_BYTES_MAX: number = 16 * 2 ** 20;

export class MemoryEstimate {
  #store = new StateMachine();
  #earlierBytes = 0;

  get bytes(): number {
    return this.#earlierBytes + this.#store.bytes;
  }

  /**
   * Like `add`, but counts a plain SET as a new key without running it. That is faster, and may count more.
   */
  addAtMost(read: ReadCommand): void {
    const [name, key = '', value = ''] = read.args;
    if (name === 'SET') this.#earlierBytes += bytesOf(key, value);
    else this.add(read);
  }

  add({ args, database }: ReadCommand): void {
    const command = checkOwnCommand(args) === null ? dataCommandOf(args) : undefined;
    if (command?.write !== true || !hasKeys(command) || command.runsScripts === true) return;
    const store = this.#store;
    store.beginEntry(store.appliedIndex + 1, Date.now(), FORMAT_MAX);
    store.allowance = allowanceWith(store.bytes, STORE_BYTES_MAX, STORE_BYTES_MAX);
    const stop = store.execute(command, args, noReply, database % DATABASES_MAX);
    store.endEntry();
    if (stop !== null) this.#earlierBytes += STORE_BYTES_MAX + stop.missingBytes;
    if (store.bytes < STORE_BYTES_MAX) return;
    this.#earlierBytes += store.bytes;
    this.#store = new StateMachine();
  }
}
