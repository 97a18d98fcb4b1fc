/** Replies in Upstash's JSON: the shapes of RESP2, with strings as UTF-8 or as base64. */
import { doubleText } from '../../store/base/double.ts';
import { errorIn, type Json, JsonReply, rawJSON, type ReplyError } from '../json/json-reply.ts';

export type Response = { readonly result: Json } | { readonly error: string };

/** The protocol replaces bytes that are not UTF-8 with U+FFFD. */
export class Utf8Reply extends JsonReply {
  protected override textOf(this: void, bytes: string): Json {
    return Buffer.from(bytes, 'latin1').toString('utf8');
  }
  override ok(): void {
    this.bulk('OK');
  }
  override simple(text: string): void {
    this.bulk(text);
  }
  override integer(value: number | bigint): void {
    this.add(typeof value === 'number' ? value : rawJSON(String(value)));
  }
  override bigNumber(digits: string): void {
    this.bulk(digits);
  }
  override double(value: number, text: string = doubleText(value)): void {
    this.bulk(text);
  }
  override boolean(value: boolean): void {
    this.add(value ? 1 : 0);
  }
  override map(pairs: number): void {
    this.array(2 * pairs);
  }
  override pairs(length: number): void {
    this.array(2 * length);
  }
  override pair(): void {}
  override names(length: number): void {
    this.array(length);
  }
  override named(): void {
    this.array(2);
  }
}

export class Base64Reply extends Utf8Reply {
  protected override textOf(this: void, bytes: string): Json {
    return btoa(bytes);
  }
}

const BASE64_OK = btoa('OK');

/** Returns the response to one command. Clients decode every string, except an `OK` that is a whole reply. */
export function responseOf(result: Json, type: typeof JsonReply | undefined): Response {
  const error = errorIn(result);
  if (error !== undefined) return errorResponseOf(error);
  return { result: type === Base64Reply && result === BASE64_OK ? 'OK' : result };
}

export function errorResponseOf({ code, message }: ReplyError): Response {
  // An error of one word has it in both fields.
  return { error: code === message ? code : `${code} ${message}` };
}
