/**
 * Replies as JSON values. Byte strings that are UTF-8 become strings, others `{"base64": "…"}`. Whole numbers
 * beyond 2^53 and doubles that JSON can't express become strings, maps become objects, and sets become
 * arrays. An error inside an array becomes `{"error": {"code": …, "message": …}}`.
 *
 * A typed reply loses nothing: it has `{"integer": "…"}`, `{"double": "inf"}`, `{"status": "OK"}` and
 * `{"map": [name, value, …]}` instead.
 */
import { isUtf8 } from 'node:buffer';
import { doubleText, WHOLE_MAX } from '../../store/base/double.ts';
import { heapBytes } from '../../memory/heap.ts';
import { type ReplyLimit, SHORT_REPLY_BYTES } from '../reply-limit.ts';
import { escapedLength } from '../../store/reply-capacity.ts';
import { TreeReply } from '../../store/tree-reply.ts';
import { limitParts } from '../../store/limit-errors.ts';
import { NODE_LIMIT_ERRORS } from '../limit-errors.ts';

/** A reply is on the heap twice, as values and as text. Encoded as base64 it must still fit into a string. */
export const JSON_BYTES_MAX: number = Math.min(380 * 2 ** 20, Math.floor(heapBytes() / 8));
/** Memory of an element besides its text. */
const ELEMENT_BYTES = 16;

export type Json = string | number | boolean | null | readonly Json[] | { readonly [name: string]: Json };

/** Makes a value that `JSON.stringify` writes as the given text. TypeScript does not declare it. */
export const rawJSON: (text: string) => Json = (JSON as JSON & { rawJSON: (text: string) => Json }).rawJSON;

/** An error reply: its first word and the rest. */
export interface ReplyError {
  readonly code: string;
  readonly message: string;
}

/** Longer strings are those of the store, unless a command has built them. Shorter ones may be unpacked. */
const SHARED_STRING_BYTES_MIN = 4 * 1024 + 1;

/** A byte string that is converted only when `JSON.stringify` writes it. */
class LazyText {
  readonly #bytes: string;
  readonly #textOf: (bytes: string) => Json;

  constructor(bytes: string, textOf: (bytes: string) => Json) {
    this.#bytes = bytes;
    this.#textOf = textOf;
  }

  toJSON(): Json {
    return this.#textOf(this.#bytes);
  }
}

/** Builds one reply as a JSON value. */
export class JsonReply extends TreeReply<Json> {
  isTyped = false;
  /** If set, it receives the bulk strings, and the reply has `{"bytes": length}` in their place. */
  strings: string[] | null = null;
  /** Set if only `JSON.stringify` reads the strings of the result, so that long ones need no copy before. */
  isLazy = false;
  /** The part of {@link bytes} in long strings that the reply refers to instead of copying them. */
  sharedBytes = 0;
  /** Set for a read that can run again. It applies to long replies. */
  limit: Pick<ReplyLimit, 'bytesMax'> | null = null;
  #result: Json | undefined;
  #error: ReplyError | null = null;
  readonly #bytesMax: number;
  #bytes = 0;
  #tooLong = false;
  readonly #onError: (text: string) => void;

  /** `onError`: called for every error in the reply. */
  constructor(onError: (text: string) => void = () => {}, bytesMax: number = JSON_BYTES_MAX) {
    super();
    this.#bytesMax = bytesMax;
    this.#onError = onError;
  }

  /** The whole reply when it is not an error; undefined before it is written. */
  get result(): Json | undefined {
    return this.#result;
  }

  /** The reply when it is an error as a whole. */
  get failure(): ReplyError | null {
    if (!this.#tooLong) return this.#error;
    const [code, message] = limitParts(NODE_LIMIT_ERRORS.jsonReply, this.#bytesMax);
    return { code, message };
  }

  /** The size of the reply if it was dropped only because of its `limit`; otherwise 0. */
  get withheldBytes(): number {
    return this.#tooLong && this.#bytes <= this.#bytesMax ? this.#bytes : 0;
  }

  /** The approximate size of the reply so far. */
  get bytes(): number {
    return this.#bytes;
  }

  get unread(): boolean {
    return this.#bytes > this.#bytesMax;
  }

  error(text: string): void {
    this.#onError(text);
    if (!this.#reserve(text)) return;
    const error = replyErrorOf(text);
    if (!this.isNested) this.#error = error;
    else this.add(nestedError(error));
  }

  integer(value: number | bigint): void {
    this.add(typeof value === 'number' ? value : this.#tagged('integer', String(value)));
  }

  override bigNumber(digits: string): void {
    this.add(this.#tagged('integer', digits));
  }

  override ok(): void {
    this.add(this.#tagged('status', 'OK'));
  }

  override simple(text: string): void {
    if (this.#reserve(text)) this.add(this.#tagged('status', jsonText(text)));
  }

  bulk(value: string | null): void {
    if (value === null) return this.add(null);
    const isShared = value.length >= SHARED_STRING_BYTES_MIN && (this.isLazy || this.strings !== null);
    const before = this.#bytes;
    if (this.strings !== null) {
      this.#count(value.length);
      if (!this.#tooLong) this.strings.push(value);
      this.add({ bytes: value.length });
    } else if (this.#reserve(value))
      this.add(isShared ? (new LazyText(value, this.textOf) as unknown as Json) : this.textOf(value));
    if (isShared) this.sharedBytes += this.#bytes - before;
  }

  override double(value: number): void {
    const size = Math.abs(value);
    if (!Number.isFinite(value)) this.add(this.#tagged('double', doubleText(value)));
    // JavaScript would round the last digits, which matters to a client that parses them as an integer.
    else this.add(size > Number.MAX_SAFE_INTEGER && size <= WHOLE_MAX ? rawJSON(doubleText(value)) : value);
  }

  protected textOf(this: void, bytes: string): Json {
    return jsonText(bytes);
  }

  protected complete(reply: Json): void {
    this.#result = reply;
  }

  protected mapOf(items: Json[]): Json {
    if (this.isTyped) return { map: items };
    const fields: [string, Json][] = [];
    for (let at = 0; at + 1 < items.length; at += 2) {
      const item = items[at] ?? null;
      const name = item instanceof LazyText ? item.toJSON() : item;
      fields.push([typeof name === 'string' ? name : JSON.stringify(name), items[at + 1] ?? null]);
    }
    return Object.fromEntries(fields);
  }

  protected override begin(length: number, isMap: boolean): void {
    if (!this.#tooLong) super.begin(length, isMap);
  }

  protected override add(value: Json): void {
    this.#count(ELEMENT_BYTES);
    if (!this.#tooLong) super.add(value);
  }

  #tagged(type: string, value: Json): Json {
    return this.isTyped ? { [type]: value } : value;
  }

  #count(bytes: number): void {
    this.#bytes += bytes;
    this.#tooLong ||=
      this.#bytes > this.#bytesMax ||
      (this.#bytes > SHORT_REPLY_BYTES && this.#bytes > (this.limit?.bytesMax ?? Infinity));
  }

  #reserve(text: string): boolean {
    this.#count(text.length);
    if (!this.#tooLong) this.#count(escapedLength(text) - text.length);
    return !this.#tooLong;
  }
}

/** A map in a reply can have the same fields as an error. */
const nestedErrors = new WeakMap<object, ReplyError>();

function nestedError(error: ReplyError): Json {
  const json = { error: { ...error } };
  nestedErrors.set(json, error);
  return json;
}

/** Returns the error for which an element of a {@link JsonReply} stands, if any. */
export function errorIn(element: Json | undefined): ReplyError | undefined {
  return typeof element === 'object' && element !== null ? nestedErrors.get(element) : undefined;
}

export function replyErrorOf(text: string): ReplyError {
  const blank = text.indexOf(' ');
  return {
    code: blank === -1 ? text : text.slice(0, blank),
    message: Buffer.from(text.slice(blank + 1), 'latin1').toString('utf8'),
  };
}

/** A byte string as JSON. */
export function jsonText(bytes: string): string | { readonly base64: string } {
  const buffer = Buffer.from(bytes, 'latin1');
  return isUtf8(buffer) ? buffer.toString('utf8') : { base64: buffer.toString('base64') };
}
