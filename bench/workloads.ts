/**
 * The commands that clients send, as templates. The load generator overwrites the placeholders with digits.
 */
import { hash } from 'node:crypto';

export const KEYS = 100_000;
export const VALUE_BYTES = 100;
/** Placeholder for the number of a key or member. */
export const NUMBER = '########';
/** Placeholder for digits that differ every time, so that a write always changes something. */
export const RANDOM = '????????';
/** Large values get fewer keys, so that the values of one size take at most this much. */
const DATA_BYTES_MAX = 16 * 2 ** 20;

export type Command = readonly string[];

interface Parts {
  readonly key: string;
  readonly value: string;
  /** Name of a queue or channel that only this client uses. */
  readonly own: string;
}

interface Operation {
  /** Commands that count as one operation. */
  readonly commands: (parts: Parts) => readonly Command[];
  /**
   * Command that runs once for every key number beforehand, so that fast and slow systems work on the same
   * data.
   */
  readonly filledBy?: 'SET' | 'HSET' | 'ZADD' | 'LPUSH' | 'JSON.SET';
  /** Whether each operation adds to the collection, which must therefore be emptied between measurements. */
  readonly grows?: true;
  /** A script that each client loads when it connects. */
  readonly script?: string;
  /**
   * A second connection that receives one reply per operation. It sends `once` when it connects, and `each`
   * for every operation.
   */
  readonly receiver?: (own: string) => { readonly once?: Command; readonly each?: Command };
}

/** Key of the one collection that a workload uses. */
export const COLLECTION = 'collection';
const MEMBER = `member:0${NUMBER}`;
const SWAP = "local old = redis.call('GET', KEYS[1]) redis.call('SET', KEYS[1], ARGV[1]) return old";
const LIMITER = `redis.call('SET', KEYS[1], 0, 'EX', ARGV[2], 'NX')
return {redis.call('INCRBY', KEYS[1], ARGV[1]), redis.call('PTTL', KEYS[1])}`;
const LIMITER_SHA = hash('sha1', LIMITER);

/** The elements of a small collection, of 19 and of 14 bytes each. */
const TEN = Array.from({ length: 10 }, (_, at) => `element:0${at}:${RANDOM}`);
const TEN_SHORT = Array.from({ length: 10 }, (_, at) => `item${at}:${RANDOM}`);

/** Returns a JSON document of 200 bytes, given an id of 8 digits. */
export function documentOf(id: string): string {
  return `{"id":1${id},"name":"Ada Example","email":"ada.${id}@example.com","age":36,"active":true,"score":91.5,"tags":["admin","beta","eu"],"address":{"city":"Lisbon","street":"Rua Aberta","zip":"1100"}}`;
}
const DOCUMENT = `document:${NUMBER}`;

export type Verb =
  | 'SET'
  | 'GET'
  | 'INCR'
  | 'LPUSH'
  | 'LRANGE'
  | 'HSET'
  | 'HGET'
  | 'SADD'
  | 'ZADD'
  | 'ZSCORE'
  | 'XADD'
  | 'HSET small'
  | 'HSET ten'
  | 'SADD ten'
  | 'ZADD ten'
  | 'RPUSH ten'
  | 'XADD small'
  | 'JSON.SET'
  | 'JSON.SET path'
  | 'JSON.GET path'
  | 'EVAL'
  | 'EVAL empty'
  | 'EVALSHA limiter'
  | 'MULTI'
  | 'MULTI writes'
  | 'PUBLISH'
  | 'BLPOP';

export const OPERATIONS: Readonly<Record<Verb, Operation>> = {
  SET: { commands: ({ key, value }) => [['SET', key, value]], filledBy: 'SET' },
  GET: { commands: ({ key }) => [['GET', key]], filledBy: 'SET' },
  INCR: { commands: () => [['INCR', `counter:${NUMBER}`]] },
  LPUSH: { commands: ({ value }) => [['LPUSH', COLLECTION, value]], grows: true },
  LRANGE: { commands: () => [['LRANGE', COLLECTION, '0', '9']], filledBy: 'LPUSH' },
  HSET: { commands: ({ value }) => [['HSET', COLLECTION, MEMBER, value]], filledBy: 'HSET' },
  HGET: { commands: () => [['HGET', COLLECTION, MEMBER]], filledBy: 'HSET' },
  'HSET small': { commands: () => [['HSET', `session:${NUMBER}`, 'user', MEMBER, 'seen', `1${RANDOM}`]] },
  SADD: { commands: () => [['SADD', COLLECTION, MEMBER + RANDOM]], grows: true },
  ZADD: { commands: () => [['ZADD', COLLECTION, `1${RANDOM}`, MEMBER]], filledBy: 'ZADD' },
  ZSCORE: { commands: () => [['ZSCORE', COLLECTION, MEMBER]], filledBy: 'ZADD' },
  XADD: { commands: ({ value }) => [['XADD', COLLECTION, '*', 'field', value]], grows: true },
  'HSET ten': { commands: ({ key }) => [['HSET', key, ...TEN.flatMap((each, at) => [`field${at}`, each])]] },
  'SADD ten': { commands: ({ key }) => [['SADD', key, ...TEN_SHORT]] },
  'ZADD ten': { commands: ({ key }) => [['ZADD', key, ...TEN.flatMap((each, at) => [`${at}`, each])]] },
  'RPUSH ten': { commands: ({ key }) => [['RPUSH', key, ...TEN_SHORT]] },
  'XADD small': { commands: () => [['XADD', COLLECTION, '*', 'user', MEMBER, 'event', `view:${RANDOM}`]] },
  'JSON.SET': { commands: () => [['JSON.SET', DOCUMENT, '$', documentOf(RANDOM)]] },
  'JSON.SET path': {
    commands: () => [['JSON.SET', DOCUMENT, '$.address.zip', `"${RANDOM}"`]],
    filledBy: 'JSON.SET',
  },
  'JSON.GET path': { commands: () => [['JSON.GET', DOCUMENT, '$.address.zip']], filledBy: 'JSON.SET' },
  'EVAL empty': { commands: () => [['EVAL', 'return 1', '0']] },
  EVAL: { commands: ({ key, value }) => [['EVAL', SWAP, '1', key, value]], filledBy: 'SET' },
  'EVALSHA limiter': {
    commands: () => [['EVALSHA', LIMITER_SHA, '1', `limit:${NUMBER}`, '1', '3600']],
    script: LIMITER,
  },
  MULTI: {
    commands: ({ key, value }) => [['MULTI'], ['GET', key], ['SET', key, value], ['EXEC']],
    filledBy: 'SET',
  },
  'MULTI writes': {
    commands: ({ key, value }) => [['MULTI'], ['INCR', `counter:${NUMBER}`], ['SET', key, value], ['EXEC']],
  },
  PUBLISH: {
    commands: ({ own, value }) => [['PUBLISH', own, value]],
    receiver: (own) => ({ once: ['SUBSCRIBE', own] }),
  },
  BLPOP: {
    commands: ({ own, value }) => [['LPUSH', own, value]],
    receiver: (own) => ({ each: ['BLPOP', own, '0'] }),
  },
};

export interface Workload {
  readonly verb: Verb;
  readonly clients: number;
  /** Operations that a client sends before it waits for all their replies. */
  readonly pipeline: number;
  readonly valueBytes: number;
  /** Number of keys, or of members of the collection. */
  readonly keys: number;
  readonly atFollowers: boolean;
}

export function workloadOf(verb: Verb, rest: Partial<Workload> = {}): Workload {
  const { valueBytes = VALUE_BYTES } = rest;
  const keys = Math.min(KEYS, Math.floor(DATA_BYTES_MAX / valueBytes));
  return { verb, clients: 50, pipeline: 1, valueBytes, keys, atFollowers: false, ...rest };
}

export function titleOf({ verb, clients, pipeline, valueBytes, atFollowers }: Workload): string {
  const size = valueBytes < 1024 ? ` ${valueBytes} B` : ` ${valueBytes / 1024} KiB`;
  return `${verb} c=${clients} P=${pipeline}${valueBytes === VALUE_BYTES ? '' : size}${atFollowers ? ' at followers' : ''}`;
}

/** Returns the template of a key of 16 bytes. Each size of values has its own keys. */
export function keyOf({ valueBytes }: Workload): string {
  return `${String(valueBytes).padStart(7, 'k')}:${NUMBER}`;
}

/** Returns letters that differ from seed to seed and do not compress to nothing. */
export function valueOf(seed: number, bytes: number = VALUE_BYTES): string {
  let state = seed + 1;
  let text = '';
  while (text.length < bytes) {
    state = (Math.imul(state, 1_664_525) + 1_013_904_223) >>> 0;
    text += state.toString(36);
  }
  return text.slice(0, bytes);
}

/** Writes `number` over the placeholder at `offset`. */
export function writeDigits(bytes: Uint8Array, offset: number, number: number): void {
  let rest = number | 0;
  for (let at = offset + NUMBER.length - 1; at >= offset; at -= 1) {
    bytes[at] = 0x30 + (rest % 10);
    rest = (rest / 10) | 0;
  }
}
