/**
 * The requests of each role, by topic. `(a|b)` is a random choice, and `^` a number that grows with each use,
 * so that no two elements or messages are equal. `~` repeats the last number. A request that starts with `!`
 * overlaps with no other.
 */
import type { Topic } from './conversation.ts';

interface Roles {
  readonly writer: readonly string[];
  /** A blocked consumer or reader, a subscriber, or a caching client. */
  readonly receiver: readonly string[];
  /** The request that makes a connection a receiver, if it needs one. */
  readonly entry?: string;
  /** Requests that follow each other directly, on any connections. */
  readonly scenes?: readonly (readonly string[])[];
}

const LIST = '%list(1|1|1|2)';
const KEY = '%key(1|1|2)';
const CONSUMER = 'consumer(1|2) COUNT 1 BLOCK 0 STREAMS %stream >';

export const ROLES: Readonly<Record<Topic, Roles>> = {
  lists: {
    writer: [
      `(LPUSH|RPUSH) ${LIST} job^`,
      `RPUSH ${LIST} job^( job^|)`,
      `(RPOP|LLEN|DEL) ${LIST}`,
      `LPUSH %list1 job^; (RPOP|LLEN) %list1`,
      `MULTI; RPUSH ${LIST} job^; (LPOP|LLEN) ${LIST}; EXEC`,
      `EVAL return{redis.call('RPUSH',KEYS[1],ARGV[1])} 1 ${LIST} job^`,
      '(LMOVE %list2 %list1 LEFT RIGHT|RENAME %list2 %list1|LRANGE %list2 0 -1)',
    ],
    receiver: [
      `(BLPOP|BRPOP) ${LIST} 0`,
      'BRPOP %list1 0',
      'BLPOP %list2 %list1 0',
      '(BLMOVE %list1 %list2 LEFT RIGHT|BRPOPLPUSH %list1 %list2) 0',
      `BLMPOP 0 1 ${LIST} LEFT COUNT 2`,
      `(!BLPOP ${LIST} 0.01|MULTI; BLPOP ${LIST} 0; EXEC)`,
    ],
  },
  'sorted sets': {
    writer: ['ZADD %zset ^ job^', 'ZADD %zset ^ job^( ^ job^|)', '(ZPOPMIN|ZCARD|DEL) %zset'],
    receiver: ['(BZPOPMIN|BZPOPMAX) %zset 0', 'BZMPOP 0 1 %zset MIN COUNT (1|2)'],
  },
  streams: {
    writer: [
      'XADD %stream ^-1 field value',
      'XADD %stream (MAXLEN 2 |)^-1 field value',
      'XGROUP CREATE %stream group(1|2) ($|0) MKSTREAM',
      'XPENDING %stream group1',
      '(XGROUP DESTROY %stream group1|XLEN %stream|DEL %stream)',
    ],
    receiver: [`XREADGROUP GROUP group(1|1|2) ${CONSUMER}`, 'XREAD (COUNT 1 |)BLOCK 0 STREAMS %stream $'],
    scenes: [
      ['XGROUP CREATE %stream group1 $ MKSTREAM', `XREADGROUP GROUP group1 ${CONSUMER}`],
      [
        'XADD %stream ^-1 field value',
        'XGROUP CREATE %stream group^ ($|$|0)',
        `XREADGROUP GROUP group~ ${CONSUMER}`,
      ],
    ],
  },
  // No channel matches two patterns, because Redis delivers to patterns in the order of a hash table.
  channels: {
    writer: [
      'PUBLISH %news(1|1|2) text^',
      'PUBLISH %news(1|2) text^',
      `EVAL return{redis.call('PUBLISH',ARGV[1]..ARGV[2],ARGV[3])} 1 %news %news (1|2) text^`,
      'MULTI; PUBLISH %news1 text^; PUBLISH %news2 text^; EXEC',
      'PUBSUB (NUMSUB %news1 %news2|CHANNELS %news1*)',
      '(SET %observed value^|DEL %observed)',
    ],
    entry: '(SUBSCRIBE %news1|SUBSCRIBE %news1 %news2|PSUBSCRIBE %news*)',
    receiver: [
      '(SUBSCRIBE|UNSUBSCRIBE) %news(1|2)',
      '(PSUBSCRIBE %news*|PUNSUBSCRIBE %news*|PUNSUBSCRIBE)',
      '(SUBSCRIBE|SUBSCRIBE|UNSUBSCRIBE) __keyspace@0__:%observed',
      'PING',
      '(PING|EXISTS %observed)',
    ],
  },
  'shard channels': {
    writer: [
      'SPUBLISH %room text^',
      'SPUBLISH %room text^',
      'PUBSUB (SHARDNUMSUB %room|SHARDCHANNELS %room*)',
    ],
    entry: 'SSUBSCRIBE %room',
    receiver: ['SSUBSCRIBE %room', 'SUNSUBSCRIBE( %room|)', 'PING'],
  },
  // Redis sends broadcast invalidations once per turn of its event loop, so their writes are not pipelined.
  cache: {
    writer: [
      `SET ${KEY} ^`,
      `(INCR|DEL) ${KEY}`,
      'MSET %key1 ^ %key2 ^',
      `MULTI; INCR ${KEY}; EXEC`,
      '!SET %broadcast ^',
    ],
    entry: 'CLIENT TRACKING ON(|||| NOLOOP| OPTIN| OPTOUT| BCAST PREFIX %broadcast)',
    receiver: [
      `GET ${KEY}`,
      `(GET|EXISTS) ${KEY}`,
      '(MGET %key1 %key2|MULTI; GET %key1; EXEC)',
      `CLIENT CACHING (YES|NO); GET ${KEY}`,
      `SET ${KEY} ^`,
      '(PING|PING|ECHO text|CLIENT TRACKING OFF)',
    ],
  },
};
