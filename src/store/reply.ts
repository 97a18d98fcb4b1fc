/**
 * Receives the reply of a command. Handlers never build reply objects: on the client port the writer puts the
 * bytes of the connection's protocol straight into its output; on a follower the reply is discarded.
 *
 * Strings are byte strings (one latin1 character per byte) throughout.
 */
export interface ReplyWriter {
  /** The reply is discarded, so a handler may stop writing a long one early. */
  readonly unread?: boolean;
  /** The RESP version. Only {@link byProtocol} reads it. Defaults to 2. */
  readonly protocol?: 2 | 3;
  /** Accepts both the RESP2 and the RESP3 form of a reply, for writers whose protocol is chosen later. */
  both?(write: ProtocolReply): void;
  /** `+OK`. */
  ok(): void;
  /** A simple string without CR or LF: `+PONG`. */
  simple(text: string): void;
  /** An error: its prefix, a space and its message. CR and LF are replaced by spaces. */
  error(text: string): void;
  /** An integer; `bigint` where 2^53 is not enough. */
  integer(value: number | bigint): void;
  /** A bulk string, or the null bulk. */
  bulk(value: string | null): void;
  /** A bulk string, copied from a buffer during the call without creating an intermediate string. */
  bulkOf?(bytes: Buffer, from: number, length: number): void;
  /**
   * A floating point number in its shortest form, `inf`, `-inf` or `nan`: `,` in RESP3, a bulk string in
   * RESP2. `text`: the digits to write instead of the shortest form.
   */
  double(value: number, text?: string): void;
  /** `#t`/`#f` in RESP3, `:1`/`:0` in RESP2. */
  boolean(value: boolean): void;
  /** The null array: `*-1` in RESP2, `_` in RESP3. */
  nullArray(): void;
  /** Opens an array; `length` replies follow. */
  array(length: number): void;
  /** Opens a map; `pairs` × 2 replies follow. A flat array in RESP2. */
  map(pairs: number): void;
  /** Opens a set; `length` replies follow. An array in RESP2. */
  set(length: number): void;
  /** Opens a list of pairs, each begun by `pair`: an array of arrays in RESP3, one flat array in RESP2. */
  pairs(length: number): void;
  /** Begins one pair of a list opened by `pairs`; two replies follow. */
  pair(): void;
  /** Opens a list of names and values, each begun by `named`: a map in RESP3, an array of arrays in RESP2. */
  names(length: number): void;
  /** Begins one name and value of a list opened by `names`; two replies follow. */
  named(): void;
  /** Text with a three-letter format in RESP3, a bulk string in RESP2. */
  verbatim(format: string, text: string): void;
  /** An integer of any size in decimal digits: `(` in RESP3, a bulk string in RESP2. */
  bigNumber(digits: string): void;
}

/** Writes one reply and does nothing else. May be called several times, and after the command has ended. */
export type ProtocolReply = (reply: ReplyWriter, protocol: 2 | 3) => void;

/** Writes a reply whose content differs between RESP2 and RESP3. Requires cluster version 6 or later. */
export function byProtocol(reply: ReplyWriter, write: ProtocolReply): void {
  if (reply.both === undefined) write(reply, reply.protocol ?? 2);
  else reply.both(write);
}

/** Writes an array, or a set, of bulk strings. */
export function replyStrings(
  reply: ReplyWriter,
  strings: readonly string[],
  as: 'array' | 'set' = 'array',
): void {
  reply[as](strings.length);
  for (const string of strings) reply.bulk(string);
}

export function replyIntegerOrNull(reply: ReplyWriter, value: number | bigint | null): void {
  if (value === null) reply.bulk(null);
  else reply.integer(value);
}

type Fields = Readonly<Record<string, string | number | bigint | null>>;

/**
 * Writes names and values into a map that is already open. Strings are written as bulk strings, and numbers
 * as integers.
 */
export function replyFields(reply: ReplyWriter, fields: Fields): void {
  for (const name in fields) {
    if (!Object.hasOwn(fields, name)) continue;
    const value = fields[name] ?? null;
    reply.bulk(name);
    if (typeof value === 'string') reply.bulk(value);
    else replyIntegerOrNull(reply, value);
  }
}

/** Discards the reply: for nodes that apply an entry without its client. */
export const noReply: ReplyWriter = {
  unread: true,
  ok() {},
  simple() {},
  error() {},
  integer() {},
  bulk() {},
  double() {},
  boolean() {},
  nullArray() {},
  array() {},
  map() {},
  set() {},
  pairs() {},
  pair() {},
  names() {},
  named() {},
  verbatim() {},
  bigNumber() {},
};
