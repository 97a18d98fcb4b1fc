/** Random writes for the append-only file of a real server, and a comparable form of a server's data. */
import { commandOf, type Group, SECOND, Source } from '../../differential/group.ts';
import { loadGroups } from '../../differential/groups.ts';
import { NEWER } from '../../differential/newer.ts';
import { type Args, lines, ReplyError, type RespClient, type WireReply } from '../resp-client.ts';

/** Expires before the import, unless a later command renews it. */
export const SHORT_TTL_MS = 300;
const COPY = "return redis.call('RESTORE',KEYS[2],ARGV[1],redis.call('DUMP',KEYS[1]),'REPLACE')";

/** Returns a group of command lines, in which `a|b` is a random choice and `TTL` is short or long. */
function groupOf(name: string, text: string): Group {
  const commands = lines(
    ...text.replaceAll(' TTL', ` ${SHORT_TTL_MS}|1800000|86400000`).split(/; |\n */),
  ).map(
    (words) => (source: Source) =>
      words.map((word) => (word === 'DUMP+RESTORE' ? COPY : source.pick(word.split('|')))),
  );
  return { name, commands, sendUnchanged: () => true };
}

/** What the differential test avoids, because the replies depend on the clock. */
const TIMED: readonly Group[] = [
  groupOf(
    'key renewals',
    `SET n|m 1 PX TTL; INCR n|m; PEXPIRE n|m TTL NX|XX|GT|LT; PERSIST n|m; GETEX n|m PX TTL; RENAME n m|o|p
    MSETEX 2 n 1 m 2 PX TTL; SET n|m 3 EXAT|PXAT 1; INCREX n|m PX TTL; EVAL DUMP+RESTORE 2 n m|q TTL`,
  ),
  groupOf(
    'field renewals',
    `HSET h|i a|b|c 1; HINCRBY|HINCRBYFLOAT h|i a|b|c 1; HPEXPIRE h|i TTL NX|XX|GT|LT FIELDS 2 a b|c
    HSETEX h|i PX TTL FIELDS 1 a|b|c 2; HSETEX h|i FNX|FXX EXAT|PXAT 1 FIELDS 1 a|b|c 3; HGETEX h|i PX TTL FIELDS 1 a|b|c
    HPERSIST h|i FIELDS 1 a|b|c; COPY h i|j|k REPLACE; EVAL DUMP+RESTORE 2 h|i h|i 0`,
  ),
  groupOf(
    'retries',
    `XADD x|y IDMP p|q 1|2|3|4|limit * f v; XADD x|y IDMPAUTO r * f 1|2|3; XADD x|y * f v
    XADD x|y IDMP p 5|6|7 MAXLEN =|~ 0|4|9 * f v; XCFGSET x|y IDMP-MAXSIZE 3 IDMP-DURATION 3600
    XGROUP CREATE x|y g 0; XREADGROUP GROUP g c|d COUNT 2 STREAMS x|y >; EVAL DUMP+RESTORE 2 x y|z 0|1800000`,
  ),
];
const DATA_GROUPS = /^(?:basics|bitmaps|geo|hashes|hyperloglog|lists|sets|sort|streams|strings2|zsets)$/;
const LEFT_OUT = /^(?:flush|select|swapdb|multi|exec|discard|watch|hello|reset|config)/i;

/**
 * Returns a sequence of commands for each database. Short sequences keep later writes from hiding a
 * difference. Each server rejects the commands that it lacks.
 */
export async function mixedLoad(seed: number, databases: number, length: number): Promise<Args[][]> {
  const older = [...(await loadGroups()).values()].filter(({ name }) => DATA_GROUPS.test(name));
  const groups = [...older, ...NEWER.redis, ...NEWER.redis88, ...NEWER.valkey, ...TIMED, ...TIMED, ...TIMED];
  const source = new Source(seed);
  return Array.from({ length: databases }, (_, database) => {
    const group = groups[database % groups.length]!;
    const commands: Args[] = [];
    while (commands.length < length)
      if (group.scenes !== undefined && source.chance(0.05))
        commands.push(...source.pick(group.scenes)(source));
      else commands.push(commandOf(group, source));
    return commands.filter(isComparable);
  });
}

function isComparable(args: Args): boolean {
  const [name = ''] = args;
  // A BITFIELD that overflows may lengthen its string without being logged.
  if (/^bitfield .* fail /is.test(args.join(' '))) return false;
  // Servers truncate the index to 32 bits.
  if (/^lset$/i.test(name) && Math.abs(Number(args[2])) >= 2 ** 31) return false;
  // Redis 8 logs such a trim with a bound that keeps more entries, so its own replicas differ too.
  if (args.includes('~') && args.some((arg) => /^(?:delref|acked)$/i.test(arg))) return false;
  // Corrupts a HyperLogLog, whose cached cardinality is then not recognised.
  if (/^setrange sketch/i.test(args.join(' '))) return false;
  return name !== SECOND && !LEFT_OUT.test(name);
}

function pairsOf<Item>(items: readonly Item[]): [string, Item][] {
  return items.flatMap((item, at) => (at % 2 === 0 ? [[item as string, items[at + 1]!]] : []));
}

const fieldsOf = (reply: WireReply): Record<string, WireReply> =>
  Object.fromEntries(pairsOf(reply as WireReply[]));

/**
 * Returns the value and expiry time of each key, read with commands: dumps of equal values differ.
 * `withDeleted`: whether to include references to deleted stream entries.
 */
export async function contentsOf(
  client: RespClient,
  database: number,
  withDeleted: boolean,
): Promise<Record<string, unknown>> {
  await client.call('SELECT', String(database));
  const contents: Record<string, unknown> = {};
  for (const key of await client.call<string[]>('KEYS', '*')) {
    const expiresAt = Math.min(await client.call<number>('PEXPIRETIME', key), Number.MAX_SAFE_INTEGER);
    const value = await valueOf(client, key, withDeleted);
    if (value !== null) contents[key] = { expiresAt, value };
  }
  return contents;
}

async function valueOf(client: RespClient, key: string, withDeleted: boolean): Promise<unknown> {
  const list = (...args: Args): Promise<string[]> => client.call<string[]>(...args);
  switch (await client.call<string>('TYPE', key)) {
    case 'string':
      // Leaves out the cached cardinality of a HyperLogLog.
      return (await client.call<string>('GET', key)).replace(/^(HYLL.{4}).{8}/s, '$1');
    case 'list':
      return list('LRANGE', key, '0', '-1');
    case 'set':
      return new Set(await list('SMEMBERS', key));
    case 'zset':
      return pairsOf(await list('ZRANGE', key, '0', '-1', 'WITHSCORES')).map(([member, score]) => [
        member,
        scoreOf(score),
      ]);
    case 'hash': {
      const fields = pairsOf(await list('HGETALL', key));
      // Redis removes a hash some time after its last field has expired.
      if (fields.length === 0) return null;
      const times = await client.send(fields.map(([field]) => ['HPEXPIRETIME', key, 'FIELDS', '1', field]));
      return Object.fromEntries(
        fields.map(([field, value], at) => [
          field,
          [value, times[at] instanceof ReplyError ? [-1] : times[at]],
        ]),
      );
    }
    case 'stream':
      return streamOf(fieldsOf(await list('XINFO', 'STREAM', key, 'FULL', 'COUNT', '0')), withDeleted);
    default:
      return null;
  }
}

/** Rounds fractions, because the last digits of a distance depend on the math library. */
function scoreOf(text: string): string {
  const score = Number(text.replace('inf', 'Infinity'));
  return Number.isInteger(score) ? String(score) : score.toPrecision(10);
}

/**
 * Leaves out what servers do not log completely: idle consumers, delivery counts and times, `entries-read`.
 */
function streamOf(stream: Record<string, WireReply>, withDeleted: boolean): unknown {
  const ids = new Set((stream['entries'] as WireReply[][]).map(([id]) => id));
  return {
    entries: stream['entries'],
    lastId: stream['last-generated-id'],
    added: stream['entries-added'],
    producers: [
      stream['idmp-duration'] ?? 100,
      stream['idmp-maxsize'] ?? 100,
      withDeleted && (stream['iids-tracked'] ?? 0),
    ],
    groups: (stream['groups'] as WireReply[]).map(fieldsOf).map((group) => ({
      name: group['name'],
      lastId: group['last-delivered-id'],
      pending: (group['pending'] as WireReply[][])
        .filter(([id]) => withDeleted || ids.has(id))
        .map((entry) => entry.slice(0, 2)),
    })),
  };
}
