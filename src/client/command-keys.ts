/**
 * Where the keys of each command are, and whether it writes. The client does not load the store's command
 * table; a test checks that the two agree.
 */
import { toArguments } from '../common/arguments.ts';
import type { Argument } from '../common/value.ts';
import { StoreError } from '../files/errors.ts';
import type { Command } from './backend.ts';

type Finder = (args: Command) => number[];

/** A command with the prefix of a view on its keys. */
export interface KeyedCommand {
  /** In lower case. */
  readonly name: string;
  readonly args: Command;
  readonly keys: readonly string[];
  readonly isWrite: boolean;
}

/** Positions from `first` to `last`, which counts from the end if it is negative. */
function span(first: number, last: number, step = 1): Finder {
  return ({ length }) => {
    const end = last < 0 ? length + last : Math.min(last, length - 1);
    return Array.from({ length: Math.floor((end - first) / step) + 1 }, (_, at) => first + at * step);
  };
}

/** Keys that follow their number, which is at `position`. */
function counted(position: number, step = 1): Finder {
  return (args) =>
    span(position + 1, position + 1 + step * (Math.max(0, Number(args[position]) || 0) - 1), step)(args);
}

/** The first half of the arguments after STREAMS. */
function streams(from: number): Finder {
  return (args) => {
    const at = args.findIndex((arg, position) => position >= from && /^streams$/i.test(arg));
    return at === -1 ? [] : span(at + 1, at + Math.floor((args.length - at - 1) / 2))(args);
  };
}

/** The first argument, and the ones after STORE and STOREDIST. */
function storing(from: number): Finder {
  return (args) => {
    const positions = [1];
    for (let at = from; at < args.length - 1; at++)
      if (/^store(?:dist)?$/i.test(args[at] ?? '')) positions.push(++at);
    return positions;
  };
}

const SHAPES: readonly (readonly [find: Finder, reads: string, writes: string])[] = [
  [
    span(1, 1),
    `bf.card bf.exists bf.info bf.mexists bf.scandump bitcount bitfield_ro bitpos digest dump expiretime
    geodist geohash geopos georadius_ro georadiusbymember_ro geosearch get getbit getrange hexists
    hexpiretime hget hgetall hkeys hlen hmget hpexpiretime hpttl hrandfield hscan hstrlen httl hvals
    json.arrindex json.arrlen json.get json.objkeys json.objlen json.resp json.strlen json.type lindex
    llen lpos lrange pexpiretime pttl scard sismember smembers smismember srandmember sscan strlen substr
    ttl type xlen xpending xrange xrevrange zcard zcount zlexcount zmscore zrandmember zrange zrangebylex
    zrangebyscore zrank zrevrange zrevrangebylex zrevrangebyscore zrevrank zscan zscore`,
    `append bf.add bf.insert bf.loadchunk bf.madd bf.reserve bitfield decr decrby delex delifeq expire
    expireat geoadd getdel getex getset hdel hexpire hexpireat hgetdel hgetex hincrby hincrbyfloat hmset
    hpersist hpexpire hpexpireat hset hsetex hsetnx incr incrby incrbyfloat json.arrappend json.arrinsert
    json.arrpop json.arrtrim json.clear json.del json.forget json.merge json.numincrby json.nummultby
    json.numpowby json.set json.strappend json.toggle linsert lpop lpush lpushx lrem lset ltrim persist
    pexpire pexpireat pfadd psetex restore rpop rpush rpushx sadd set setbit setex setnx setrange spop
    srem xack xackdel xadd xautoclaim xcfgset xclaim xdel xdelex xidmprecord xsetid xtrim zadd zincrby
    zpopmax zpopmin zrem zremrangebylex zremrangebyrank zremrangebyscore`,
  ],
  [
    span(1, -1),
    'exists mget pfcount sdiff sinter sunion touch',
    'del delete pfmerge sdiffstore sinterstore sunionstore unlink',
  ],
  [span(1, -1, 2), '', 'mset msetnx'],
  [counted(1, 2), '', 'msetex'],
  [
    span(1, 2),
    'lcs',
    'blmove brpoplpush copy geosearchstore lmove rename renamenx rpoplpush smove zrangestore',
  ],
  [counted(1), 'sintercard zdiff zinter zintercard zunion', 'lmpop zmpop'],
  [span(1, -2), 'json.mget', 'blpop brpop bzpopmax bzpopmin'],
  [counted(2), '', 'blmpop bzmpop'],
  [(args) => [1, ...counted(2)(args)], '', 'zdiffstore zinterstore zunionstore'],
  [storing(6), '', 'georadius'],
  [storing(5), '', 'georadiusbymember'],
  [span(2, -1), '', 'bitop'],
  [span(1, -1, 3), '', 'json.mset'],
  [
    span(2, 2),
    `json.debug memory|usage object|encoding object|freq object|idletime object|refcount xinfo|consumers
    xinfo|groups xinfo|stream`,
    'xgroup|create xgroup|createconsumer xgroup|delconsumer xgroup|destroy xgroup|setid',
  ],
  [streams(1), 'xread', ''],
  [streams(4), '', 'xreadgroup'],
];

/** Commands that only read, among those that the client itself sends or that have no keys. */
const OTHER_READS: ReadonlySet<string> = new Set(
  'dbsize echo eval_ro evalsha_ro fcall_ro keys kvorum.guard kvorum.lockinfo kvorum.locks kvorum.version ping randomkey scan sort_ro time'.split(
    ' ',
  ),
);

export const KEYED_COMMANDS: ReadonlyMap<string, { readonly find: Finder; readonly isWrite: boolean }> =
  new Map(
    SHAPES.flatMap(([find, ...lists]) =>
      lists.flatMap((names, at) =>
        (names.match(/\S+/g) ?? []).map((name) => [name, { find, isWrite: at === 1 }] as const),
      ),
    ),
  );

function nameOf([command = '', subcommand = '']: Command): string {
  const name = command.toLowerCase();
  return /^(?:memory|object|xgroup|xinfo)$/.test(name) ? `${name}|${subcommand.toLowerCase()}` : name;
}

/** True for unknown commands too. */
export function mayWrite(args: Command): boolean {
  const name = nameOf(args);
  return KEYED_COMMANDS.get(name)?.isWrite ?? !OTHER_READS.has(name);
}

/** Prepends the prefix to the keys. Rejects commands that may access keys that they do not name. */
export function keyedCommand(prefix: string, given: readonly Argument[]): KeyedCommand {
  return storedCommand(toArguments(given), prefix);
}

/** Like {@link keyedCommand}, for arguments that are byte strings. */
export function storedCommand(given: Command, prefix = ''): KeyedCommand {
  const name = nameOf(given);
  const known = KEYED_COMMANDS.get(name);
  if (known === undefined)
    throw new StoreError(
      'INVALID_ARGUMENT',
      `${name}: batches, transactions, views and guards take only commands that name all their keys; use execute() of the connection`,
    );
  const args = [...given];
  const keys = known
    .find(given)
    .filter((at) => at < args.length)
    .map((at) => (args[at] = prefix + args[at]));
  return { name, args, keys, isWrite: known.isWrite };
}
