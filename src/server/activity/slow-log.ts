/** SLOWLOG: commands that ran for longer than `slowlog-log-slower-than`, with their arguments. */
import { heapBytes } from '../../memory/heap.ts';
import { isSecret, REDACTED } from './secrets.ts';
import { startOf } from '../resp/start-of.ts';

/** Arguments that are kept of a command, and bytes that are kept of an argument, as in Redis. */
const ARGUMENTS_MAX = 32;
const ARGUMENT_BYTES_MAX = 128;
/** An entry takes up to 8 KiB, and the log at most a 64th of the heap, regardless of `slowlog-max-len`. */
const LENGTH_MAX: number = Math.max(128, Math.floor(heapBytes() / 64 / 8192));

export interface SlowCommand {
  readonly id: number;
  /** Seconds since 1970. */
  readonly at: number;
  readonly microseconds: number;
  readonly args: readonly string[];
  readonly address: string;
  readonly name: string;
  /** Whether another node ran the command, and so has an entry too. */
  readonly isForwarded: boolean;
}

export class SlowLog {
  /** Newest first. */
  #entries: SlowCommand[] = [];
  #nextId = 0;
  #lengthMax = 0;

  set lengthMax(length: number) {
    this.#lengthMax = Math.min(length, LENGTH_MAX);
    this.#entries.length = Math.min(this.#entries.length, length);
  }

  get entries(): readonly SlowCommand[] {
    return this.#entries;
  }

  add(
    microseconds: number,
    args: readonly string[],
    client: { readonly remoteAddress?: string; readonly name?: string },
    at: number,
    isForwarded = false,
  ): void {
    const id = this.#nextId;
    this.#nextId += 1;
    const { remoteAddress: address = '', name = '' } = client;
    this.#entries.unshift({
      id,
      at,
      microseconds,
      args: shortened(args),
      address,
      name: startOf(name, ARGUMENT_BYTES_MAX),
      isForwarded,
    });
    if (this.#entries.length > this.#lengthMax) this.#entries.pop();
  }

  reset(): void {
    this.#entries = [];
  }
}

function shortened(args: readonly string[]): string[] {
  const kept = args.length > ARGUMENTS_MAX ? ARGUMENTS_MAX - 1 : args.length;
  const texts = args.slice(0, kept).map((arg, at) => {
    if (isSecret(args, at)) return REDACTED;
    const left = arg.length - ARGUMENT_BYTES_MAX;
    return left <= 0 ? arg : `${startOf(arg, ARGUMENT_BYTES_MAX)}... (${left} more bytes)`;
  });
  if (kept < args.length) texts.push(`... (${args.length - kept} more arguments)`);
  return texts;
}
