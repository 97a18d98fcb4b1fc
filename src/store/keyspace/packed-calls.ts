/**
 * Lists of deferred function calls, stored as bytes outside of V8's heap. The undo log of a large request
 * keeps its items in this form, in which a deleted key takes less memory than it counted as.
 *
 * ```
 * list  := count call*
 * call  := count value*        the function, then its arguments
 * value := varint              a payload times KINDS, plus its kind
 * ```
 *
 * Each distinct short string or object is stored once for all lists. The bytes never leave the process.
 */
import { ByteReader, ByteWriter } from '../base/bytes.ts';
import { meter } from '../base/meter.ts';
import { APPEND_STEPS } from '../base/steps.ts';
import { PACKED_STRING_BYTES_MAX } from '../types/value.ts';

export type DeferredCall = readonly [run: (...args: never[]) => void, ...args: unknown[]];

export function callOf<Args extends unknown[]>(
  run: (...args: Args) => void,
  ...args: { [At in keyof Args]: Args[At] | (string extends Args[At] ? OldText : never) }
): DeferredCall {
  return [run as unknown as DeferredCall[0], ...args];
}

export function runCall([run, ...args]: DeferredCall): void {
  run(...(args as never[]));
}

/** Holds a string for some keys, which does not change during a request. */
export interface Lender {
  textOf(key: string): string | undefined;
}

/**
 * An argument that stands for the old `text` of a key. It is packed whatever its length, because nothing else
 * keeps it on the heap. If a lender has it too, it needs no copy.
 */
export class OldText {
  readonly text: string;
  readonly lender: Lender | undefined;
  readonly key: string;

  constructor(text: string, lender: Lender | undefined, key: string) {
    this.text = text;
    this.lender = lender;
    this.key = key;
  }
}

/**
 * The payload of `known` is the position among the earlier values that were not numbers. `text` is followed
 * by its characters, and `borrowed` by the lender and the key. `object` takes the next reference.
 */
const KIND = { number: 0, known: 1, text: 2, borrowed: 3, object: 4 } as const;
const KINDS = 5;
const NUMBER_MAX: number = 2 ** 50;
const INITIAL_BYTES: number = 32 * 1024;
const WHAT = 'a packed call';

export class PackedCalls {
  readonly #bytes: Uint8Array;
  readonly #objects: unknown[] = [];

  constructor(lists: readonly (readonly DeferredCall[])[]) {
    const writer = new ByteWriter(INITIAL_BYTES);
    const positions = new Map<unknown, number>();
    let known = 0;
    const write = (given: unknown): void => {
      if (typeof given === 'number' && Number.isInteger(given) && given >= 0 && given < NUMBER_MAX)
        return writer.varint(KINDS * given + KIND.number);
      const value = given instanceof OldText ? given.text : given;
      // V8 hashes a very long string by its length, so a lookup would compare it with all others of that
      // size.
      const isLong = typeof value === 'string' && value.length > PACKED_STRING_BYTES_MAX;
      const position = isLong ? undefined : positions.get(value);
      if (position !== undefined) return writer.varint(KINDS * position + KIND.known);
      if (given instanceof OldText && given.lender !== undefined) {
        writer.varint(KIND.borrowed);
        write(given.lender);
        write(given.key);
      } else if (typeof value === 'string' && (given instanceof OldText || !isLong)) {
        writer.varint(KINDS * value.length + KIND.text);
        writer.characters(value);
      } else {
        writer.varint(KIND.object);
        this.#objects.push(value);
      }
      if (!isLong) positions.set(value, known);
      known++;
    };
    for (const calls of lists) {
      writer.varint(calls.length);
      for (const call of calls) {
        writer.varint(call.length);
        for (const value of call) write(value);
      }
      meter.progress(APPEND_STEPS * calls.length);
    }
    meter.report(writer.length);
    this.#bytes = new Uint8Array(writer.view());
  }

  /** Returns the lists that the constructor was given. */
  unpack(): DeferredCall[][] {
    const reader = new ByteReader(this.#bytes);
    const known: unknown[] = [];
    let objects = 0;
    const read = (): unknown => {
      const code = reader.varint(WHAT);
      const kind = code % KINDS;
      const payload = (code - kind) / KINDS;
      if (kind === KIND.number) return payload;
      if (kind === KIND.known) return known[payload];
      let value: unknown;
      if (kind === KIND.text) value = reader.characters(payload, WHAT);
      else if (kind === KIND.borrowed) {
        const text = (read() as Lender).textOf(read() as string);
        meter.report(text?.length ?? 0);
        value = text;
      } else value = this.#objects[objects++];
      known.push(value);
      return value;
    };
    const lists: DeferredCall[][] = [];
    meter.report(this.#bytes.length);
    while (reader.remaining > 0) {
      const calls: DeferredCall[] = [];
      for (let left = reader.varint(WHAT); left > 0; left--) {
        const call: unknown[] = [];
        for (let values = reader.varint(WHAT); values > 0; values--) call.push(read());
        calls.push(call as unknown as DeferredCall);
      }
      meter.progress(APPEND_STEPS * calls.length);
      lists.push(calls);
    }
    return lists;
  }
}
