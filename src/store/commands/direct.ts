/**
 * Commands that can run without an undo log and without a buffer for their reply, which saves a fork of the
 * value and most of the cost of metering. This is only an optimisation: a command that is not listed is safe.
 */

/**
 * - `bounded`: memory and reply are in proportion to the arguments, apart from one element that it returns.
 * - `boundedWithoutCount`: the same, when there is no argument behind the key.
 * - `checked`: charges for all further memory before its first change and before its reply.
 */
export type Directness = 'bounded' | 'boundedWithoutCount' | 'checked';

const NAMES: Readonly<Record<Directness, string>> = {
  bounded:
    'get set setnx setex psetex getset getdel mset msetnx incr incrby decr decrby incrbyfloat ' +
    'del delete unlink expire pexpire expireat pexpireat persist flushall flushdb publish spublish ' +
    'lpush rpush lpushx rpushx lset linsert lrem ltrim lmove rpoplpush blpop brpop blmove brpoplpush ' +
    'hget hset hmset hsetnx hdel hincrby hincrbyfloat sadd srem smove pfadd geoadd xadd xack xdel xtrim ' +
    'zadd zincrby zrem zremrangebyrank zremrangebyscore zremrangebylex bzpopmin bzpopmax',
  boundedWithoutCount: 'lpop rpop spop zpopmin zpopmax',
  checked: 'append setrange setbit bf.add',
};

export const directCommands: ReadonlyMap<string, Directness> = new Map(
  (Object.keys(NAMES) as Directness[]).flatMap((kind) => NAMES[kind].split(' ').map((name) => [name, kind])),
);
