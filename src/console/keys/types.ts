/** How each type of value is read and changed. All strings are byte strings. */
import type { OfferedCommand } from '../../server/console/views.ts';
import { command } from '../base/api.ts';
import { bytesOf, type JsonBytes, jsonOf } from '../base/bytes.ts';
import { preciseTime } from '../base/format.ts';
import { exactJson } from '../base/json-text.ts';
import type { DialogOptions } from '../parts/dialog.tsx';
import { removalAt } from './lists.ts';
import type { Call, Change, Place, SeenKey, SeenPart } from './store.ts';

const TIME_MS_MIN = Date.UTC(2000, 0);

/** The cells of one element. An entry of a stream has its id, and then each field and value. */
export type Row = readonly string[];

export interface KeyFacts extends SeenKey {
  readonly type: string;
  /** The number of elements, or for a string the number of bytes. */
  readonly length: number;
  /** By the browser's clock, in ms since 1970; `null` if the key has no TTL. */
  readonly expiresAt: number | null;
  readonly bytes: number | null;
  /** `null` if the key has none, or the user may not ask. */
  readonly lease: number | null;
  /** What the user may not run on the key. */
  readonly denied: readonly OfferedCommand[];
}

export interface OfferedChange extends Change, Omit<DialogOptions, 'act'> {
  /** The message after a success. */
  readonly done: string;
}

/** Opens the dialog for a change. `seen`: the facts with which the data on the screen was loaded. */
export type Offer = (seen: SeenKey, change: OfferedChange) => void;

export interface Page {
  readonly rows: readonly Row[];
  readonly next: string | null;
}

export interface ValueType {
  /** The command of `add`. */
  readonly adds: OfferedCommand;
  /** The names of the form fields for a new element. `add` returns the command that adds it. */
  readonly fields: readonly string[];
  readonly add: (key: string, fields: Row) => Call;
}

export interface CollectionType extends ValueType {
  /** The command that counts the elements. */
  readonly length: string;
  readonly columns: readonly string[];
  /** Labels for the default order of the elements and its reverse, if the type can be read in both. */
  readonly orders?: readonly [string, string];
  /** Reads one page of elements. `cursor` is "0" for the first page. */
  readonly page: (key: string, cursor: string, count: number, reversed: boolean) => Promise<Page>;
  /** What `find` looks for, in words. */
  readonly foundBy: string;
  /** Returns more than `count` rows if there may be further ones. */
  readonly find: (key: string, text: string, count: number) => Promise<readonly Row[]>;
  /** Returns a remark to show below the first cell of a row. */
  readonly remark?: (name: string) => string;
  /** The commands of `remove`. */
  readonly removes: readonly OfferedCommand[];
  readonly remove: (key: string, name: string) => readonly Call[];
  /** For types whose second column is editable. The first column is the `name` of that cell. */
  readonly cell?: {
    /** The command of `write`. */
    readonly writes: OfferedCommand;
    readonly write: (key: string, name: string, value: string) => Call;
    readonly seen: (place: Place, name: string, value: string) => SeenPart;
  };
}

export const DOCUMENT = 'ReJSON-RL';
export const LOCK = 'lock';
export const BLOOM = 'MBbloom--';

/** The readable name of each type that TYPE returns. */
export const TYPE_NAMES: Readonly<Record<string, string>> = {
  string: 'String',
  hash: 'Hash',
  list: 'List',
  set: 'Set',
  zset: 'Sorted set',
  stream: 'Stream',
  [DOCUMENT]: 'JSON',
  [BLOOM]: 'Bloom filter',
  [LOCK]: 'Lock',
};

export function typeName(type: string): string {
  return Object.hasOwn(TYPE_NAMES, type) ? (TYPE_NAMES[type] ?? type) : type;
}

export const COLLECTIONS: Readonly<Record<string, CollectionType>> = {
  hash: {
    length: 'HLEN',
    columns: ['Field', 'Value'],
    fields: ['Field', 'Value'],
    page: scanned('HSCAN', 2),
    add: (key, fields) => ['HSETNX', key, ...fields],
    adds: 'hsetnx',
    removes: ['hdel'],
    remove: (key, field) => [['HDEL', key, field]],
    cell: {
      writes: 'hsetex',
      write: (key, ...pair) => ['HSETEX', key, 'KEEPTTL', 'FIELDS', '1', ...pair],
      seen: seenCell('HGET', 'field'),
    },
    foundBy: 'field',
    find: (key, field) => rowAt('HGET', key, field),
  },
  list: {
    length: 'LLEN',
    columns: ['Index', 'Value'],
    fields: ['Value'],
    async page(key, from, count) {
      const end = `${Number(from) + count}`;
      const values = await command<JsonBytes[]>(['LRANGE', key, from, end]);
      return pageOf(
        values.map((value, at) => [`${Number(from) + at}`, bytesOf(value)]),
        count,
        end,
      );
    },
    add: (key, fields) => ['RPUSH', key, ...fields],
    adds: 'rpush',
    removes: ['lset', 'lrem'],
    remove: removalAt,
    cell: { writes: 'lset', write: (...args) => ['LSET', ...args], seen: seenCell('LINDEX', 'index') },
    foundBy: 'index or value',
    async find(key, text, count) {
      const atIndex = /^(0|[1-9]\d{0,14})$/.test(text) ? await rowAt('LINDEX', key, text) : [];
      const indexes = await command<number[]>(['LPOS', key, text, 'COUNT', `${count + 1}`]);
      return [...atIndex, ...indexes.map((index) => [`${index}`, text]).filter(([index]) => index !== text)];
    },
  },
  set: {
    length: 'SCARD',
    columns: ['Member'],
    fields: ['Member'],
    page: scanned('SSCAN', 1),
    add: (key, fields) => ['SADD', key, ...fields],
    adds: 'sadd',
    removes: ['srem'],
    remove: (key, member) => [['SREM', key, member]],
    foundBy: 'member',
    find: async (key, member) => ((await command(['SISMEMBER', key, member])) === 1 ? [[member]] : []),
  },
  zset: {
    length: 'ZCARD',
    columns: ['Member', 'Score'],
    fields: ['Member', 'Score'],
    orders: ['Lowest first', 'Highest first'],
    async page(key, from, count, reversed) {
      const end = `${Number(from) + count}`;
      const pairs = await command<unknown[][]>([
        'ZRANGE',
        key,
        from,
        end,
        ...(reversed ? ['REV'] : []),
        'WITHSCORES',
      ]);
      return pageOf(
        pairs.map((pair) => pair.map(cellOf)),
        count,
        end,
      );
    },
    add: (key, fields) => ['ZADD', key, 'NX', ...fields.toReversed()],
    adds: 'zadd',
    removes: ['zrem'],
    remove: (key, member) => [['ZREM', key, member]],
    cell: {
      writes: 'zadd',
      write: (key, member, score) => ['ZADD', key, score, member],
      seen: seenCell('ZSCORE', 'member'),
    },
    foundBy: 'member',
    find: (key, member) => rowAt('ZSCORE', key, member),
  },
  stream: {
    length: 'XLEN',
    columns: ['ID', 'Fields'],
    fields: ['Field', 'Value'],
    orders: ['Newest first', 'Oldest first'],
    remark: timeOfStreamId,
    async page(key, cursor, count, reversed) {
      const range = reversed
        ? ['XRANGE', key, cursor, '+']
        : ['XREVRANGE', key, cursor === '0' ? '+' : cursor, '-'];
      const rows = await entriesOf(range, count + 1);
      return pageOf(rows, count, rows[count]?.[0] ?? '');
    },
    add: (key, fields) => ['XADD', key, '*', ...fields],
    adds: 'xadd',
    removes: ['xdel'],
    remove: (key, id) => [['XDEL', key, id]],
    foundBy: 'ID',
    find: async (key, id, count) =>
      /^\d+(-\d+)?$/.test(id) ? entriesOf(['XRANGE', key, id, id], count + 1) : [],
  },
};

/** The types that the console can create. */
export const NEW_TYPES: Readonly<Record<string, ValueType>> = {
  string: { adds: 'set', fields: ['Value'], add: (key, fields) => ['SET', key, ...fields] },
  ...COLLECTIONS,
  [DOCUMENT]: {
    adds: 'json.set',
    fields: ['Value'],
    add: (key, [json = '']) => ['JSON.SET', key, '$', exactJson(json)],
  },
};

/** `by`: the field of a condition that names the element. */
function seenCell(read: string, by: string): NonNullable<CollectionType['cell']>['seen'] {
  return ({ database, key }, name, value) => ({
    value,
    condition: { [by]: by === 'index' ? Number(name) : jsonOf(name), value: jsonOf(value) },
    read: async () => (await rowAt(read, key, name, database))[0]?.[1] ?? null,
  });
}

/** Returns the time in an entry's id; empty for small ids, which applications use as plain counters. */
export function timeOfStreamId(id: string): string {
  const ms = Number.parseInt(id, 10);
  return ms < TIME_MS_MIN ? '' : preciseTime(ms);
}

export function cellOf(reply: unknown): string {
  return typeof reply === 'number' ? `${reply}` : bytesOf(reply as JsonBytes);
}

/** Builds a page of at most `count` rows. `rows` has one extra row if another page follows. */
function pageOf(rows: readonly Row[], count: number, next: string): Page {
  return { rows: rows.slice(0, count), next: rows.length > count ? next : null };
}

async function rowAt(read: string, key: string, name: string, database?: number): Promise<Row[]> {
  const value = await command([read, key, name], database);
  return value === null ? [] : [[name, cellOf(value)]];
}

async function entriesOf(range: Call, count: number): Promise<Row[]> {
  const entries = await command<[string, JsonBytes[]][]>([...range, 'COUNT', `${count}`]);
  return entries.map(([id, fields]) => [id, ...fields.map(bytesOf)]);
}

function rowsOf(cells: readonly JsonBytes[], width: number): Row[] {
  return Array.from({ length: cells.length / width }, (_, at) =>
    cells.slice(at * width, (at + 1) * width).map(bytesOf),
  );
}

function scanned(name: string, width: number): CollectionType['page'] {
  return async (key, cursor, count) => {
    const [next, cells] = await command<[string, JsonBytes[]]>([name, key, cursor, 'COUNT', `${count}`]);
    return { rows: rowsOf(cells, width), next: next === '0' ? null : next };
  };
}
