/** Parses replies in RESP2 and RESP3, with the same reader as files. */
import { type Cursor, type Input, RECORD_BYTES_MAX } from '../formats/input.ts';

/** Each `text` is a byte string. The items of a map alternate between key and value. */
export type Reply =
  | {
      readonly type: 'status' | 'error' | 'bulk' | 'verbatim' | 'integer' | 'double' | 'bignumber';
      readonly text: string;
    }
  | { readonly type: 'nil' }
  | { readonly type: 'boolean'; readonly value: boolean }
  | { readonly type: Aggregate; readonly items: readonly Reply[] };

type Aggregate = 'array' | 'set' | 'map' | 'push';

/** An aggregate that is being read. An attribute belongs to the reply after it, and is dropped. */
interface OpenAggregate {
  readonly type: Aggregate | 'attribute';
  readonly count: number;
  readonly items: Reply[];
}

const AGGREGATES: Readonly<Record<string, OpenAggregate['type']>> = {
  '*': 'array',
  '~': 'set',
  '>': 'push',
  '%': 'map',
  '|': 'attribute',
};
const LINES: Readonly<Record<string, 'status' | 'error' | 'integer' | 'double' | 'bignumber'>> = {
  '+': 'status',
  '-': 'error',
  ':': 'integer',
  ',': 'double',
  '(': 'bignumber',
};
const BLOBS: Readonly<Record<string, 'bulk' | 'verbatim' | 'error'>> = {
  $: 'bulk',
  '=': 'verbatim',
  '!': 'error',
};
/** Length of the format prefix of a verbatim string, such as `txt:`. */
const FORMAT_CHARS = 4;
/** Deepest nesting of aggregates. The code that prints or converts a reply is recursive. */
const DEPTH_MAX = 1024;
const LINE_FEED = 0x0a;

/**
 * Reads one reply. Rejects with a `FileError` if the input is not RESP, exceeds a limit or ends first.
 * `take`: may consume a reply by returning true; the next one is then read, which saves a promise.
 */
export async function readReply(input: Input, take: (reply: Reply) => boolean = () => false): Promise<Reply> {
  /** The aggregates that are not complete yet, the outermost first. */
  const open: OpenAggregate[] = [];
  for (;;) {
    const reply = await input.read((cursor) => readParts(cursor, open, take));
    if (reply !== null) return reply;
  }
}

/**
 * Reads the parts of a reply that have arrived, at least one. Returns the reply if it is complete. A whole
 * reply cannot be one record, because it may exceed the size limit of a record.
 */
function readParts(cursor: Cursor, open: OpenAggregate[], take: (reply: Reply) => boolean): Reply | null {
  const bytes = cursor.ahead();
  for (let part = readPart(cursor, bytes); part !== null; part = readPart(cursor, bytes)) {
    if ('count' in part && open.push(part) > DEPTH_MAX)
      cursor.reject(`more than ${DEPTH_MAX} levels of nesting, which is the limit`);
    let reply = 'count' in part ? null : part;
    for (let last = open.at(-1); last !== undefined; last = open.at(-1)) {
      if (reply !== null) last.items.push(reply);
      if (last.items.length < last.count) break;
      open.pop();
      reply = last.type === 'attribute' ? null : { type: last.type, items: last.items };
    }
    if (reply !== null && open.length === 0 && !take(reply)) return reply;
  }
  return null;
}

/**
 * Reads a scalar or the header of an aggregate from `bytes`, the cursor's record. If it has not arrived
 * completely, returns `null`, or requests more bytes if it is the first part of the record.
 */
function readPart(cursor: Cursor, bytes: Buffer): Reply | OpenAggregate | null {
  const { taken } = cursor;
  const end = bytes.indexOf(LINE_FEED, taken) + 1;
  if (end === 0) return taken > 0 ? null : cursor.needMore(bytes.length + 1, 'a reply');
  const kind = String.fromCharCode(bytes[taken] ?? 0);
  const text = end - 2 > taken ? bytes.latin1Slice(taken + 1, end - 2) : '';
  // `$EOF:` announces a snapshot of unknown length.
  const scalar = kind === '$' && text.startsWith('EOF:') ? 'status' : LINES[kind];
  const blob = scalar === undefined ? BLOBS[kind] : undefined;
  const aggregate = AGGREGATES[kind];
  const size = blob === undefined && aggregate === undefined ? 0 : text === '' ? NaN : Number(text);
  const isKnown = kind === '_' || kind === '#' || (scalar ?? blob ?? aggregate) !== undefined;
  if (!isKnown || !Number.isSafeInteger(size)) return cursor.corrupt('a reply');
  if (blob !== undefined && size > RECORD_BYTES_MAX)
    return cursor.reject(`a string of ${size} bytes, and the limit is ${RECORD_BYTES_MAX}`);
  const length = end - taken + (blob !== undefined && size >= 0 ? size + 2 : 0);
  if (length > cursor.remaining) return taken > 0 ? null : cursor.needMore(length, 'a reply');
  cursor.skip(length, 'a reply');
  if (scalar !== undefined) return { type: scalar, text };
  if (kind === '#') return { type: 'boolean', value: text === 't' };
  if (size >= 0 && blob !== undefined)
    return {
      type: blob,
      text: bytes.toString('latin1', end + (blob === 'verbatim' ? FORMAT_CHARS : 0), end + size),
    };
  if (size < 0 || aggregate === undefined) return { type: 'nil' };
  return {
    type: aggregate,
    count: aggregate === 'map' || aggregate === 'attribute' ? 2 * size : size,
    items: [],
  };
}
