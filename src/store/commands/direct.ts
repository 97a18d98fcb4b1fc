/**
 * Commands that can run without an undo log and without buffering their reply. This avoids a copy-on-write
 * fork of the value and most of the cost of memory metering. It is only an optimisation: leaving a command
 * out of the list is always safe. A command that is accepted on a full node belongs here only if it never
 * makes the data grow. SMOVE does, when it moves a member from a packed set to a large one.
 *
 * Such a write has no step limit when it runs alone, because it could not be rolled back. So it must take at
 * most one pass over its value and its arguments, or its row needs `isUnbounded`.
 */

/**
 * Why a command needs no undo log:
 * - `bounded`: its memory use and reply size are proportional to the arguments, apart from one returned
 *   element.
 * - `boundedWithoutCount`: the same, but only if no argument follows the key.
 * - `checked`: it charges the meter for all additional memory before its first change and before it replies.
 */
export type Directness = 'bounded' | 'boundedWithoutCount' | 'checked';

const NAMES: Readonly<Record<Directness, string>> = {
  bounded:
    'get set setnx setex psetex getset getdel mset msetnx incr incrby decr decrby incrbyfloat ' +
    'del delete unlink expire pexpire expireat pexpireat persist flushall flushdb publish spublish ' +
    'lpush rpush lpushx rpushx lset linsert lrem ltrim lmove rpoplpush blpop brpop blmove brpoplpush ' +
    'hget hset hmset hsetnx hdel hincrby hincrbyfloat sadd srem pfadd geoadd xadd xack xdel xtrim ' +
    'zadd zincrby zrem zremrangebyrank zremrangebyscore zremrangebylex bzpopmin bzpopmax',
  boundedWithoutCount: 'lpop rpop spop zpopmin zpopmax',
  checked: 'append setrange setbit bf.add',
};

export const directCommands: ReadonlyMap<string, Directness> = new Map(
  (Object.keys(NAMES) as Directness[]).flatMap((kind) => NAMES[kind].split(' ').map((name) => [name, kind])),
);
