/**
 * Commands with JavaScript values as arguments and replies, for `execute` and for all typed calls based on
 * it.
 */
import { toBuffer, toText } from '../store/base/bytes.ts';
import { CommandError } from '../files/errors.ts';
import { TreeReply } from '../store/tree-reply.ts';
import type { Strings, Value } from '../common/value.ts';

/** Builds one reply. */
export class ValueReply extends TreeReply<Value> {
  readonly #command: string;
  readonly #strings: Strings;
  #result: Value = null;

  constructor(command: string, strings: Strings) {
    super();
    this.#command = command;
    this.#strings = strings;
  }

  /** The first word of an error reply; `null` for any other reply. */
  get errorCode(): string | null {
    return this.#result instanceof CommandError ? (this.#result.reply.split(' ', 1)[0] ?? null) : null;
  }

  /** Returns the complete reply. An error reply is thrown. */
  result(): Value {
    if (this.#result instanceof CommandError) throw this.#result;
    return this.#result;
  }

  override simple(text: string): void {
    this.add(toText(text));
  }
  error(text: string): void {
    this.add(new CommandError(this.#command, toText(text)));
  }
  integer(value: number | bigint): void {
    const exact = typeof value === 'bigint' && Number.isSafeInteger(Number(value));
    this.add(exact ? Number(value) : value);
  }
  bulk(value: string | null): void {
    if (value === null || this.#strings === 'stored') this.add(value);
    else this.add(this.#strings ? toBuffer(value) : toText(value));
  }
  override bigNumber(digits: string): void {
    this.add(BigInt(digits));
  }

  protected complete(reply: Value): void {
    this.#result = reply;
  }

  protected mapOf(items: readonly Value[]): Value {
    const map = new Map<Value, Value>();
    for (let at = 0; at + 1 < items.length; at += 2) map.set(items[at] ?? null, items[at + 1] ?? null);
    return map;
  }
}
