/**
 * Holds the checked commands of a file outside the heap, so that later passes need not read and convert the
 * file again.
 */
import { requestBytes } from '../formats/commands.ts';
import type { ReadCommand } from '../formats/format.ts';
import { arrayFor } from '../store/base/arguments.ts';
import { ByteReader, ByteWriter } from '../store/base/bytes.ts';

const BLOCK_BYTES: number = 1024 * 1024;
/** A command takes less than its request and this. */
const HEAD_BYTES_MAX = 16;

export class KeptCommands {
  readonly #blocks: ByteWriter[] = [];
  readonly #budget: { bytes: number };
  #blockBytesLeft = 0;

  /** `budget`: the memory that is left. Once it is negative, the commands are dropped. */
  constructor(budget: { bytes: number }) {
    this.#budget = budget;
  }

  add({ args, database, offset }: ReadCommand): void {
    if (this.#budget.bytes < 0) return;
    const bytes = HEAD_BYTES_MAX + requestBytes(args);
    if (bytes > this.#blockBytesLeft) {
      this.#blockBytesLeft = Math.max(BLOCK_BYTES, bytes);
      this.#budget.bytes -= this.#blockBytesLeft;
      if (this.#budget.bytes < 0) return void (this.#blocks.length = 0);
      this.#blocks.push(new ByteWriter(this.#blockBytesLeft));
    }
    const block = this.#blocks.at(-1) as ByteWriter;
    const before = block.length;
    block.varint(database);
    block.varint(offset);
    block.varint(args.length);
    for (const arg of args) block.string(arg);
    this.#blockBytesLeft -= block.length - before;
  }

  /** Yields the commands in runs. `advance`: called after each run with its share of `total`. */
  *runs(total: number, advance: (amount: number) => void): Generator<Iterable<ReadCommand>> {
    const blocks = this.#blocks;
    for (const block of blocks) {
      yield commandsIn(new ByteReader(block.view()));
      advance(total / blocks.length);
    }
  }
}

function* commandsIn(reader: ByteReader): Generator<ReadCommand> {
  while (reader.remaining > 0) {
    const database = reader.varint('a database');
    const offset = reader.varint('an offset');
    const count = reader.varint('a number of arguments');
    const args = arrayFor(count);
    args[0] = reader.name('a command');
    for (let at = 1; at < count; at++) args[at] = reader.string('an argument');
    yield { args, database, offset };
  }
}
