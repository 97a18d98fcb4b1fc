/**
 * Short experiments that each check one promise of transactions across shards, mostly on keys of their own.
 */
import {
  type Args,
  type Connection,
  type Environment,
  keysNamed,
  repliesTo,
  sendOne,
} from './environment.ts';

/** No key of this database is ever deleted. */
const COUNTED_DATABASE = 2;

export class Probes {
  readonly #environment: Environment;
  /** Keys that are always written and deleted together. */
  readonly #group: readonly string[];
  #counted = 0;
  #names = 0;

  constructor(environment: Environment) {
    this.#environment = environment;
    this.#group = keysNamed(environment, 'group', 3);
  }

  /** MSET, MSETNX, DEL and UNLINK change all keys or none, and MGET and EXISTS see all or none. */
  async group(connection: Connection): Promise<void> {
    const name = this.#environment.random.pick(['mset', 'msetnx', 'del', 'unlink', 'mget', 'mget', 'exists']);
    const keys = this.#environment.random.shuffled(this.#group);
    const value = String(++this.#names);
    const args = name.startsWith('mset') ? keys.flatMap((key) => [key, value]) : keys;
    const [reply] = (await repliesTo(connection, [name, ...args])) ?? [];
    if (reply === undefined || name.startsWith('mset')) return;
    const isWhole = Array.isArray(reply) ? new Set(reply).size === 1 : reply === 0 || reply === keys.length;
    this.#check('group of keys', isWhole, `AT: ${name} saw a part of a write: ${JSON.stringify(reply)}`);
  }

  /** Of two concurrent MSETNX with a common key, exactly one succeeds, and the other writes nothing. */
  async race(connection: Connection): Promise<void> {
    const keys = this.#newKeys(3);
    const claims = await Promise.all(
      [connection, this.#environment.connect()].map((each, at) =>
        repliesTo(each, ['msetnx', keys[2 * at]!, String(at), keys[1]!, String(at)]),
      ),
    );
    const [values] = (await repliesTo(connection, ['mget', ...keys], ['del', ...keys])) ?? [];
    if (values === undefined || claims.includes(null)) return;
    const seen = JSON.stringify([claims.flat(), values]);
    const isRight = seen === '[[1,0],["0","0",null]]' || seen === '[[0,1],[null,"1","1"]]';
    this.#check('race of MSETNX', isRight, `AT: the replies to two MSETNX, and their keys: ${seen}`);
  }

  /** A key that expires during a transaction survives exactly if the reply to PERSIST says so. */
  async expiry(connection: Connection): Promise<void> {
    const environment = this.#environment;
    const [other, key] = this.#newKeys(2) as [string, string];
    const ttl = Math.ceil(environment.random.spread(5, 60));
    if ((await repliesTo(connection, ['set', key, 'x', 'px', String(ttl)])) === null) return;
    const [persisted, meanwhile] = await Promise.all([
      repliesTo(connection, ['del', other], ['persist', key]),
      environment.sleep(ttl).then(() => repliesTo(environment.connect(), ['exists', key])),
    ]);
    const afterwards = await repliesTo(connection, ['del', key]);
    if (persisted === null || afterwards === null) return;
    const isRight = persisted[1] === afterwards[0] && (persisted[1] === 0 || meanwhile?.[0] !== 0);
    const seen = JSON.stringify([persisted[1], meanwhile, afterwards]);
    this.#check(
      `PERSIST ${persisted[1] === 1 ? 'before' : 'after'} the expiry`,
      isRight,
      `RP: PERSIST, EXISTS and DEL of ${key}: ${seen}`,
    );
  }

  /** The random member and the version in a reply are those that were committed. */
  async replay(connection: Connection): Promise<void> {
    const [other, key] = this.#newKeys(2) as [string, string];
    const commands: Args[] = [
      ['sadd', key, ...'abcdefgh'.split('')],
      ['spop', key],
      ['del', other],
    ];
    const conditions = [other, key].map((each) => ({ key: each, version: 0 }));
    const first = await sendOne(connection, { commands, conditions });
    if (first.kind !== 'committed') return;
    const version = first.versions![1]!;
    const second = await sendOne(connection, {
      commands: [
        ['sismember', key, String(first.replies[1])],
        ['del', key],
      ],
      conditions: [{ key, version }],
    });
    if (second.kind === 'unknown' || second.kind === 'rejected') return;
    const isRight = second.kind === 'committed' && second.replies[0] === 0;
    this.#check('replay', isRight, `RP: ${key} does not have the version ${version}, or has a popped member`);
  }

  /**
   * A read of all keys sees an acknowledged transaction, although some shards may not have committed it yet.
   */
  async count(connection: Connection): Promise<void> {
    const [keys, database] = [this.#newKeys(2), COUNTED_DATABASE];
    const commands = [['mset', ...keys.flatMap((key) => [key, 'x'])]];
    if ((await sendOne(connection, { commands, database })).kind !== 'committed') return;
    const least = (this.#counted += keys.length);
    const args = this.#environment.random.chance(0.7) ? ['dbsize'] : ['keys', `${keys[1]}`];
    const outcome = await sendOne(connection, { commands: [args], database });
    if (outcome.kind !== 'committed') return;
    const [reply] = outcome.replies;
    const isRight = Array.isArray(reply) ? reply.length === 1 : Number(reply) >= least;
    this.#check(
      `${args[0]} after a write`,
      isRight,
      `SS: ${args[0]} misses acknowledged keys: ${JSON.stringify(reply)}`,
    );
  }

  #newKeys(count: number): string[] {
    return keysNamed(this.#environment, `probe${++this.#names}`, count);
  }

  #check(situation: string, holds: boolean, evidence: string): void {
    if (holds) this.#environment.count(`verified: ${situation}`);
    else this.#environment.fail(evidence);
  }
}
