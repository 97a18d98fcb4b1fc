/** Moves money between accounts, and items between lists and sets. Every read must find all of them. */
import {
  type Args,
  type Connection,
  type Environment,
  keysNamed,
  repliesTo,
  type Request,
  sendOne,
} from './environment.ts';

const OPENING_BALANCE = 100;
const ITEMS = ['a', 'b', 'c', 'd', 'e', 'f'];

export class Bank {
  readonly accounts: readonly string[];
  /** The commands that create the accounts and the items. */
  readonly opening: readonly Args[];
  /** Reads everything. See {@link discrepancyIn}. */
  readonly inventory: readonly Args[];
  readonly #environment: Environment;
  readonly #lists: readonly string[];
  readonly #sets: readonly string[];

  constructor(environment: Environment, accounts: number) {
    this.#environment = environment;
    this.accounts = keysNamed(environment, 'account', accounts);
    this.#lists = keysNamed(environment, 'queue', 3);
    this.#sets = keysNamed(environment, 'set', 3);
    this.opening = [
      ['mset', ...this.accounts.flatMap((key) => [key, String(OPENING_BALANCE)])],
      ['rpush', this.#lists[0]!, ...ITEMS],
      ['sadd', this.#sets[0]!, ...ITEMS],
    ];
    this.inventory = [
      ['mget', ...this.accounts],
      ...this.#lists.map((key) => ['lrange', key, '0', '-1']),
      ...this.#sets.map((key) => ['smembers', key]),
    ];
  }

  async transfer(connection: Connection, way: 'increment' | 'watch' | 'condition'): Promise<void> {
    const { random } = this.#environment;
    const [from, to] = random.shuffled(this.accounts) as [string, string];
    const [amount, read] = [1 + random.below(20), { commands: [['mget', from, to]] }];
    const write = ([balances]: readonly unknown[]): Request => {
      const [source, target] = balances as [string, string];
      const commands = [
        ['set', from, String(Number(source) - amount)],
        ['set', to, String(Number(target) + amount)],
      ];
      const conditions = [
        { key: from, value: source },
        { key: to, value: target },
      ];
      return way === 'watch' ? { commands } : { commands, conditions };
    };
    const increments = [
      ['decrby', from, String(amount)],
      ['incrby', to, String(amount)],
    ];
    let outcome = await (way === 'watch'
      ? connection.watching([from, to], read, write)
      : sendOne(connection, way === 'increment' ? { commands: increments } : read));
    if (way === 'condition' && outcome.kind === 'committed')
      outcome = await sendOne(connection, write(outcome.replies));
    this.#environment.count(`transfer by ${way}: ${outcome.kind}`);
  }

  async moveItem(connection: Connection): Promise<void> {
    const { random } = this.#environment;
    const args = random.chance(0.5)
      ? ['lmove', random.pick(this.#lists), random.pick(this.#lists), 'left', 'right']
      : ['smove', random.pick(this.#sets), random.pick(this.#sets), random.pick(ITEMS)];
    const [reply] = (await repliesTo(connection, args)) ?? [];
    if (reply) this.#environment.count(`${args[0]} of an item`);
  }

  /** Reads the accounts, and sometimes the items too. */
  async audit(connection: Connection): Promise<void> {
    const commands = this.inventory.slice(0, this.#environment.random.chance(0.6) ? 1 : undefined);
    const replies = await repliesTo(connection, ...commands);
    if (replies !== null) this.check(replies);
  }

  check(replies: readonly unknown[]): void {
    const discrepancy = this.discrepancyIn(replies);
    if (discrepancy === null) this.#environment.count('total verified');
    else this.#environment.fail(`AT: ${discrepancy}`);
  }

  /** Checks the replies to the {@link inventory}, or to its first command. */
  discrepancyIn([balances, ...collections]: readonly unknown[]): string | null {
    const total = (balances as string[]).reduce((sum, balance) => sum + Number(balance), 0);
    const expected = OPENING_BALANCE * this.accounts.length;
    if (total !== expected)
      return `the total is ${total} instead of ${expected}: ${JSON.stringify(balances)}`;
    const parts = [collections.slice(0, this.#lists.length), collections.slice(this.#lists.length)];
    const isComplete = parts.every((part) => (part.flat() as string[]).sort().join() === ITEMS.join());
    return isComplete || collections.length === 0
      ? null
      : `items are lost or duplicated: ${JSON.stringify(parts)}`;
  }
}
