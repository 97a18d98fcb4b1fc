/** The kinds of data that the memory benchmark stores, and the typical commands on each. */
import { type Command, documentOf } from '../workloads.ts';
import { type Content, idOf } from './content.ts';

/** Returns the commands of one operation on the key with the number `at`. They do not make the data grow. */
export type Operation = (key: string, content: Content, at: number) => Command[];

export interface Shape {
  readonly name: string;
  readonly key: (at: number) => string;
  readonly create: (key: string, content: Content, at: number) => Command;
  readonly operations: Readonly<Record<string, Operation>>;
  /** The operations that a client sends at once, if the default would be megabytes. */
  readonly pipeline?: number;
  /** Redis needs a module for this type, and is skipped. */
  readonly needsModule?: true;
}

const ONE_DAY = ['EX', '86400'];
const WIDE_FIELDS = ['theme', 'locale', 'notify', 'layout', 'filter'].flatMap((group) =>
  Array.from({ length: 50 }, (_, at) => `${group}:opt${at}`),
);
const TINY_FIELDS = ['sku', 'color', 'size', 'brand', 'shelf', 'batch', 'origin', 'vendor', 'unit', 'state'];
const [MEMBERS_MIN, MEMBERS_MAX] = [200, 400];
const SCORE_MAX = 1_000_000;

export const SHAPES: readonly Shape[] = [
  {
    name: 'sessions of 1 to 20 kB',
    key: (at) => `sess:${idOf(at)}${idOf(at + 1e8)}${idOf(at + 2e8)}${idOf(at + 3e8)}`,
    ...strings(1000, 20_000, ONE_DAY),
    pipeline: 4,
  },
  {
    name: 'job hashes with 2 kB',
    key: (at) => `bull:emails:${at}`,
    create: (key, content) =>
      hset(key, {
        name: 'send-receipt',
        data: content.bytes(content.integer(1800, 2200)),
        opts: '{"attempts":3,"removeOnComplete":1000}',
        timestamp: content.timestamp(),
        delay: '0',
        priority: '0',
        processedOn: content.timestamp(),
      }),
    operations: hashOperations(['name', 'data', 'timestamp'], ['processedOn'], (content) =>
      content.timestamp(),
    ),
  },
  {
    name: 'user hashes of 6 fields',
    key: (at) => `user:${idOf(at)}`,
    create: (key, content) =>
      hset(key, {
        name: content.text(content.integer(8, 20)),
        email: `${content.text(content.integer(6, 16))}@example.com`,
        avatar: `https://cdn.example.com/${content.text(86)}`,
        plan: 'standard',
        created_at: content.timestamp(),
        last_seen: content.timestamp(),
      }),
    operations: hashOperations(['email', 'avatar', 'plan'], ['last_seen'], (content) => content.timestamp()),
  },
  { name: 'wide hashes of 250 fields', key: (at) => `settings:${idOf(at)}`, ...hashes(WIDE_FIELDS, 8, 24) },
  {
    name: 'values of 100 kB',
    key: (at) => `cache:page:/products/${idOf(at)}`,
    ...strings(100_000, 100_000),
    pipeline: 1,
  },
  {
    name: 'lists of 10 to 100 jobs of 1 kB',
    key: (at) => `queue:tenant:${idOf(at)}`,
    create: (key, content) => [
      'RPUSH',
      key,
      ...Array.from({ length: content.integer(10, 100) }, () => jobOf(content)),
    ],
    operations: {
      LINDEX: (key, content) => [['LINDEX', key, String(content.integer(0, 9))]],
      'RPUSH and LPOP': (key, content) => [
        ['RPUSH', key, jobOf(content)],
        ['LPOP', key],
      ],
      'LRANGE of 10': (key) => [['LRANGE', key, '0', '9']],
    },
  },
  {
    name: `sets of ${MEMBERS_MIN} to ${MEMBERS_MAX}`,
    key: (at) => `followers:${idOf(at)}`,
    create: (key, content, at) => ['SADD', key, ...membersOf(at, content)],
    operations: {
      SISMEMBER: (key, content, at) => [['SISMEMBER', key, anyMemberOf(at, content)]],
      'SREM and SADD': (key, content, at) => {
        const member = anyMemberOf(at, content);
        return [
          ['SREM', key, member],
          ['SADD', key, member],
        ];
      },
      SMEMBERS: (key) => [['SMEMBERS', key]],
    },
  },
  {
    name: `sorted sets of ${MEMBERS_MIN} to ${MEMBERS_MAX}`,
    key: (at) => `leaderboard:${idOf(at)}`,
    create: (key, content, at) => [
      'ZADD',
      key,
      ...membersOf(at, content).flatMap((member) => [scoreOf(content), member]),
    ],
    operations: {
      ZSCORE: (key, content, at) => [['ZSCORE', key, anyMemberOf(at, content)]],
      ZADD: (key, content, at) => [['ZADD', key, scoreOf(content), anyMemberOf(at, content)]],
      'ZRANGE of all': (key) => [['ZRANGE', key, '0', '-1', 'WITHSCORES']],
    },
  },
  { name: 'strings of 100 bytes', key: (at) => `token:v1${idOf(at)}`, ...strings(100, 100) },
  { name: 'tiny hashes of 10 fields', key: (at) => `item:${idOf(at)}`, ...hashes(TINY_FIELDS, 6, 14) },
  {
    name: 'JSON of 200 bytes',
    key: (at) => `profile:${idOf(at)}`,
    create: (key, _content, at) => ['JSON.SET', key, '$', documentOf(String(at).padStart(8, '0'))],
    operations: {
      'JSON.GET of a path': (key) => [['JSON.GET', key, '$.email']],
      'JSON.SET of a path': (key, content) => [['JSON.SET', key, '$.age', String(content.integer(18, 99))]],
    },
    needsModule: true,
  },
];

type Commands = Pick<Shape, 'create' | 'operations'>;

function strings(bytesMin: number, bytesMax: number, options: readonly string[] = []): Commands {
  const create = (key: string, content: Content): Command => [
    'SET',
    key,
    content.bytes(content.integer(bytesMin, bytesMax)),
    ...options,
  ];
  return {
    create,
    operations: { GET: (key) => [['GET', key]], SET: (key, content) => [create(key, content)] },
  };
}

function hashes(fields: readonly string[], bytesMin: number, bytesMax: number): Commands {
  const value = (content: Content): string => content.text(content.integer(bytesMin, bytesMax));
  return {
    create(key, content) {
      const command = ['HSET', key];
      for (const field of fields) command.push(field, value(content));
      return command;
    },
    operations: hashOperations(fields, fields, value),
  };
}

function hashOperations(
  read: readonly string[],
  written: readonly string[],
  value: (content: Content) => string,
): Shape['operations'] {
  return {
    HGET: (key, content) => [['HGET', key, oneOf(read, content)]],
    HSET: (key, content) => [['HSET', key, oneOf(written, content), value(content)]],
    HGETALL: (key) => [['HGETALL', key]],
  };
}

function hset(key: string, fields: Readonly<Record<string, string>>): Command {
  return ['HSET', key].concat(...Object.entries(fields));
}

function oneOf(fields: readonly string[], content: Content): string {
  return fields[content.integer(0, fields.length - 1)] ?? '';
}

function jobOf(content: Content): string {
  return content.bytes(content.integer(900, 1100));
}

function scoreOf(content: Content): string {
  return String(content.integer(0, SCORE_MAX));
}

function membersOf(at: number, content: Content): string[] {
  return Array.from({ length: content.integer(MEMBERS_MIN, MEMBERS_MAX) }, (_, index) => memberOf(at, index));
}

function anyMemberOf(at: number, content: Content): string {
  return memberOf(at, content.integer(0, MEMBERS_MIN - 1));
}

function memberOf(at: number, index: number): string {
  return `user:${idOf(at * MEMBERS_MAX + index)}`;
}
