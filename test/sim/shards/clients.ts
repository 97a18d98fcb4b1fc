/** The clients, and what each of them may expect. */
import { slotsCommand } from '../../../src/store/commands/shards.ts';
import type { Once } from '../../../src/store/replicated/exactly-once.ts';
import { sha1 } from '../../../src/store/scripts/sha1.ts';
import { contains, type Ranges } from '../../../src/store/slots/ranges.ts';
import { keySlot } from '../../../src/store/slots/slot.ts';
import { callOf } from '../../../src/store/table.ts';
import type { Reply } from '../../../src/store/testing/harness.ts';
import {
  type Ask,
  blockingPop,
  call,
  callAt,
  command,
  type Outcome,
  transaction,
  type Way,
} from './caller.ts';
import { Ledger, TOKEN_BYTES } from './ledger.ts';
import { Order } from './order.ts';
import type { World } from './world.ts';

/** Hash tags: one in each quarter of the slots. */
export const TAGS: readonly string[] = ['{b}', '{c}', '{d}', '{a}'];
/** The database that FLUSHDB empties. It has no ledgers. */
const FLUSHED = 1;
const APPEND = "return redis.call('append', KEYS[1] or ARGV[2], ARGV[1])";
const REDIRECTS_IN_PEACE = 2;
/** A proxy notices within this time that a silent shard is back. Until then it rejects requests for it. */
const RECOVERY_NOTICED_MS = 2200;
const LONG = 'x'.repeat(70_000);

/** `@name` is a key, `#` a small number and `~` a time to live in ms. */
const CHURN = [
  'set @s #',
  'set @s # px ~',
  'set @t # px 60000',
  'del @s',
  'rename @s @t',
  'pexpire @l ~',
  'persist @l',
  'rpush @l # #',
  'lpop @l',
  'hset @h # #',
  'hdel @h #',
  'hpexpire @h ~ fields 1 #',
  'sadd @e # x#',
  'spop @e',
  'zadd @z # m#',
  'zpopmin @z',
  'xadd @x * f #',
  'xreadgroup group g c# count 1 streams @x >',
  'xclaim @x g c# 0 1-1',
  'setbit @b # 1',
  'pfadd @p #',
  'move @t 2',
  'del @long',
].map((text) => text.split(' '));
const NAMES = ['s', 't', 'l', 'h', 'e', 'z', 'x', 'b', 'p', 'long', 'log', 'flag', 'queue'];

export const ACTIONS = [
  'append',
  'named',
  'read',
  'pipeline',
  'reads',
  'swap',
  'flag',
  'churn',
  'look',
  'push',
  'flush',
  'publish',
] as const;
/** In few runs: scripts take much time, and FLUSHALL leaves little to check. */
export const RARE_ACTIONS = ['script', 'flushAll'] as const;
export type Action = (typeof ACTIONS | typeof RARE_ACTIONS)[number];

export class Clients {
  readonly #world: World;
  /** One for each tag. A void one is replaced. */
  readonly #ledgers: Ledger[];
  readonly #void: Ledger[] = [];
  readonly #order: Order;
  readonly #queue: string;
  readonly #pushed: string[] = [];
  readonly #popped = new Set<string>();
  #unknownPops = 0;
  #isQueueVoid = false;
  #tokens = 0;

  constructor(world: World) {
    this.#world = world;
    this.#ledgers = TAGS.map((tag, at) => new Ledger(world, `${tag}log`, at % 2 === 0 ? 0 : 2));
    this.#order = new Order(world);
    this.#queue = `${world.random.pick(TAGS)}queue`;
    for (const tag of TAGS) for (const name of NAMES) world.oracle.keys.add(tag + name);
  }

  /** Fills the first shard, and returns a session for each client. */
  async prepare(count: number): Promise<number[]> {
    const world = this.#world;
    const { random, plan } = world;
    const asks = Array.from({ length: count }, () => command(['kvorum.session', 'open']));
    for (const tag of TAGS) {
      asks.push(command(['xgroup', 'create', `${tag}x`, 'g', '0', 'mkstream']));
      for (const id of ['1-1', '1-2', '1-3']) asks.push(command(['xadd', `${tag}x`, id, 'f', 'v']));
      for (let left = 5; left > 0; left--) asks.push(this.#churning(tag));
      if (plan.hasLongValues && random.chance(0.4)) asks.push(command(['set', `${tag}long`, LONG]));
    }
    // Only the first shard has it, until slots take it along.
    if (plan.actions.includes('script')) asks.push(command(['script', 'load', APPEND]));
    const { outcomes } = await callAt(world, world.groups[0]!.leader!, 'direct', asks);
    return outcomes.slice(0, count).map((outcome) => Number(replyOf(outcome)));
  }

  async run(session: number): Promise<void> {
    const world = this.#world;
    const { random, plan } = world;
    let sequence = 0;
    const name = (token: string): Once =>
      random.chance(0.5)
        ? { kind: 'session', session, sequence: ++sequence, user: 'default' }
        : { kind: 'key', key: token, fingerprint: 'f' };
    while (!world.isCalm) {
      const [ledger, way] = [random.pick(this.#ledgers), random.pick<Way>(['proxy', 'redirects'])];
      const actions: Record<Action, () => Promise<unknown>> = {
        append: () => this.#append(ledger, way),
        named: () => this.#appendOnce(ledger, way, name),
        read: () => this.#read(ledger, way),
        pipeline: () => this.#pipeline(5, 0.6),
        reads: () => this.#pipeline(16, 0),
        swap: () => this.#appendIfUnchanged(ledger, way),
        flag: () => this.#watchFlag(way),
        churn: () => Promise.all([1, 2, 3].map(() => call(world, way, this.#churning(random.pick(TAGS))))),
        look: () => (way === 'proxy' ? this.#lookAtAll(ledger) : this.#lookAtShard()),
        push: () => this.#push(way),
        flush: () => call(world, way === 'proxy' ? way : 'direct', command(['flushdb'], FLUSHED)),
        flushAll: () => (random.chance(0.3) ? this.#flushAll(way) : Promise.resolve()),
        script: () => this.#appendByScript(ledger, way),
        publish: () => this.#publish(way),
      };
      await actions[random.pick(plan.actions)]();
      await world.pause(random.spread(2, 200));
    }
  }

  /** Writes with names until `isOver`, as a client of one shard. */
  async runUntil(isOver: () => boolean): Promise<void> {
    const name = (key: string): Once => ({ kind: 'key', key, fingerprint: 'f' });
    while (!isOver()) await this.#appendOnce(this.#world.random.pick(this.#ledgers), 'redirects', name);
  }

  /** Call when a shard commits a change of a key. */
  changed(key: string, database: number, value: unknown): void {
    if (key.includes('log') && typeof value === 'string') this.#order.committed(key, database, value.length);
  }

  /** The keys of these slots may be gone, in one database or in all. */
  wiped(slots: Ranges, database: number | null): void {
    this.#isQueueVoid ||= (database ?? 0) === 0 && contains(slots, keySlot(this.#queue));
    this.#ledgers.forEach((ledger, at) => {
      if ((database ?? ledger.database) !== ledger.database || !contains(slots, keySlot(ledger.key))) return;
      ledger.isVoid = true;
      const key = `${TAGS[at]}log${this.#void.push(ledger)}`;
      this.#ledgers[at] = new Ledger(this.#world, key, ledger.database);
      this.#world.oracle.keys.add(key);
    });
  }

  /** Never ends. */
  async consume(): Promise<void> {
    const world = this.#world;
    for (;;) {
      const outcome = await call(world, 'proxy', blockingPop(world, this.#queue));
      if (outcome.kind === 'unknown') this.#unknownPops++;
      if (outcome.kind === 'reply') {
        const [, token] = outcome.reply as [string, string];
        world.check(this.#isQueueVoid || !this.#popped.has(token), () => `EO: ${token} was popped twice`);
        this.#popped.add(token);
      }
      await world.time.sleep(outcome.kind === 'reply' ? 1 : 20);
    }
  }

  /** Returns what the blocked client has yet to get; null for nothing. */
  unrest(): string | null {
    const missing = this.#pushed.filter((token) => !this.#popped.has(token));
    const isLeft = this.#world.oracle.ownerOf(this.#queue)?.witness.peek(this.#queue) !== undefined;
    return isLeft || (missing.length > this.#unknownPops && !this.#isQueueVoid)
      ? `the blocked client lacks ${missing.join('')}`
      : null;
  }

  /** Call at rest: every way must lead to the keys now. */
  async finish(): Promise<void> {
    const world = this.#world;
    if (world.plan.outage !== null) await world.time.sleep(RECOVERY_NOTICED_MS);
    for (const ledger of [...this.#ledgers, ...this.#void.filter(({ length }) => length > 0)]) {
      const outcome = await call(world, 'proxy', command(['get', ledger.key], ledger.database));
      world.check(outcome.kind === 'reply', () => `MP: ${ledger.key} can't be read in peace`);
      ledger.finish(textOf(outcome));
    }
    this.#order.finish();
    const nodes = world.knownGroups().flatMap((group) => group.nodes);
    await Promise.all(
      nodes.map(async (node) => {
        const key = `${world.random.pick(TAGS)}flag`;
        const { kind } = await call(world, 'redirects', command(['del', key]), node, REDIRECTS_IN_PEACE);
        world.check(kind === 'reply', () => `MP: two redirects from ${node.url} don't lead to ${key}`);
      }),
    );
    if (!world.plan.actions.includes('publish')) return;
    const last = this.#token();
    world.subscribers.reached.clear();
    await call(world, 'proxy', command(['publish', 'channel', last]));
    await world.until(() =>
      nodes.every((node) => world.subscribers.reached.has(node)) ? null : `not all have heard ${last}`,
    );
  }

  #token(): string {
    return `<${String(++this.#tokens).padStart(TOKEN_BYTES - 2, '0')}>`;
  }

  #churning(tag: string): Ask {
    const { random, plan, oracle } = this.#world;
    const args = random.pick(plan.churn === null ? CHURN : CHURN.filter(([name]) => name === plan.churn));
    const leaving = oracle.ownerOf(tag)?.witness.shard.state?.departure?.move.slots ?? [];
    if (/^x(?:claim|readgroup)/.test(args[0]!) && contains(leaving, keySlot(tag)))
      this.#world.count('group read in a move');
    const filled = args.map((arg) =>
      arg.replace(/[@#~]/, (sign) =>
        sign === '@' ? tag : String(sign === '#' ? random.below(4) : Math.ceil(random.spread(5, 1500))),
      ),
    );
    return command(filled, args[0]?.startsWith('x') === true ? 0 : random.below(2));
  }

  #endOf(outcome: Outcome): number | null {
    if (outcome.kind !== 'reply') return outcome.kind === 'refused' ? 0 : null;
    const end = [outcome.reply].flat()[0];
    this.#world.check(typeof end === 'number', () => `a write is answered with ${String(end)}`);
    return Number(end);
  }

  async #append(ledger: Ledger, way: Way): Promise<void> {
    const [token, { key, database, length }] = [this.#token(), ledger];
    ledger.wrote(
      token,
      length,
      this.#endOf(await call(this.#world, way, command(['append', key, token], database))),
    );
  }

  /** By text, by SHA-1, or with a key that is not declared, so that any shard may be asked to write it. */
  async #appendByScript(ledger: Ledger, way: Way): Promise<void> {
    const world = this.#world;
    const [token, { key, database, length }] = [this.#token(), ledger];
    const args = world.random.pick([
      ['eval', APPEND, '1', key, token],
      ['evalsha', sha1(APPEND), '1', key, token],
      ['eval', `${APPEND} -- another SHA-1`, '0', token, key],
    ]);
    const outcome = await call(
      world,
      args[2] === '0' && way !== 'proxy' ? 'direct' : way,
      command(args, database),
    );
    if (isLost(world, outcome, 'NOSCRIPT')) return;
    if (outcome.kind === 'reply' && world.oracle.ownerOf(key)?.name !== 'main')
      world.count(`${args[0]} after a move`);
    ledger.wrote(token, length, this.#endOf(outcome));
  }

  /** At a proxy it takes away all that was written before, wherever that is meanwhile. */
  async #flushAll(way: Way): Promise<void> {
    const before = this.#ledgers.map((ledger) => [ledger, ledger.written] as const);
    const outcome = await call(this.#world, way === 'proxy' ? way : 'direct', command(['flushall']));
    if (way !== 'proxy' || outcome.kind !== 'reply' || outcome.reply instanceof Error) return;
    this.#world.count('flushall of all shards');
    for (const [ledger, tokens] of before) ledger.flushed(tokens);
  }

  async #publish(way: Way): Promise<void> {
    const world = this.#world;
    const token = this.#token();
    // PUBLISH takes the router for a cluster client, too.
    const { kind } = await (world.random.chance(0.5)
      ? call(world, 'proxy', command(['publish', 'channel', token]))
      : call(world, way, command(['spublish', `${world.random.pick(TAGS)}channel`, token])));
    const isRight = kind === 'unknown' || world.subscribers.isPublished(token) === (kind === 'reply');
    world.check(isRight, () => `PS: the log contradicts the outcome of ${token}, ${kind}`);
  }

  /** Sends the write until it is answered, and often again after that, as if the answer had been lost. */
  async #appendOnce(ledger: Ledger, way: Way, name: (token: string) => Once): Promise<void> {
    const world = this.#world;
    const [token, { key, database, length }] = [this.#token(), ledger];
    const [args, once] = [['append', key, token], name(token)];
    const isTransaction = world.random.chance(0.3);
    const ask = isTransaction
      ? transaction([callOf(args)], [], database, once)
      : command(args, database, once);
    const owner = world.oracle.ownerOf(key);
    for (let first: number | null = null; ; await world.time.sleep(world.random.spread(5, 300))) {
      const outcome = await call(world, way, ask);
      if (outcome.kind !== 'reply') continue;
      // A slot that was lost begins without the sessions that wrote to it.
      if (isLost(world, outcome, 'NOSESSION'))
        return first === null ? ledger.wrote(token, length, null) : undefined;
      const end = this.#endOf(outcome);
      if (first === null) ledger.wrote(token, length, (first = end));
      ledger.check(end === first, () => `EO: ${token} is answered with ${first}, and then with ${end}`);
      if (outcome.isRepeated && world.oracle.ownerOf(key) !== owner)
        world.count(`${isTransaction ? 'transaction' : once.kind} repeated after a move`);
      if (world.random.chance(0.5)) return;
    }
  }

  async #read(ledger: Ledger, way: Way): Promise<void> {
    const { key, database, length } = ledger;
    const outcome = await call(this.#world, way, command(['get', key], database));
    if (outcome.kind === 'reply') ledger.read(length, textOf(outcome));
  }

  /** Each request must see what those before it did. */
  async #pipeline(length: number, writeShare: number): Promise<void> {
    const { random, oracle } = this.#world;
    const one = random.pick(this.#ledgers);
    const apart = this.#ledgers.filter(({ key }) => oracle.ownerOf(key) !== oracle.ownerOf(one.key));
    const two = [one, random.pick(apart.length > 0 && writeShare === 0 ? apart : this.#ledgers)];
    const steps = Array.from({ length }, () => ({
      ledger: random.pick(two),
      token: random.chance(writeShare) ? this.#token() : null,
    }));
    const lengths = new Map(two.map((ledger) => [ledger, ledger.length]));
    const asks = steps.map(({ ledger: { key, database }, token }) =>
      command(token === null ? ['get', key] : ['append', key, token], database),
    );
    const sent = callAt(this.#world, this.#world.anyNode(), 'proxy', asks);
    // Only concurrent writes reveal the order of reads.
    const writers = writeShare > 0 || apart.length === 0 ? [] : two.map((ledger) => this.#appendSome(ledger));
    const [{ outcomes }] = await Promise.all([sent, ...writers]);
    this.#order.record(
      steps.flatMap(({ ledger, token }, at) => {
        const outcome = outcomes[at]!;
        if (outcome.kind !== 'reply') return [];
        const isWrite = token !== null;
        return { ledger, isWrite, length: isWrite ? Number(outcome.reply) : textOf(outcome).length };
      }),
    );
    steps.forEach(({ ledger, token }, at) => {
      const [outcome, before] = [outcomes[at]!, lengths.get(ledger)!];
      if (token !== null) ledger.wrote(token, before, this.#endOf(outcome));
      else if (outcome.kind === 'reply') ledger.read(before, textOf(outcome));
      if (token !== null && outcome.kind === 'reply') lengths.set(ledger, Number(outcome.reply));
    });
  }

  /** Writes at the ledger's leader at short intervals, for about as long as a pipeline of reads takes. */
  #appendSome(ledger: Ledger): Promise<unknown> {
    const world = this.#world;
    const append = async (): Promise<void> => {
      await world.time.sleep(world.random.spread(3, 20));
      const [token, { key, database, length }] = [this.#token(), ledger];
      const leader = world.oracle.ownerOf(key)?.leader ?? world.anyNode();
      const outcome = await call(world, 'direct', command(['append', key, token], database), leader);
      ledger.wrote(token, length, this.#endOf(outcome));
    };
    return Promise.all(Array.from({ length: 6 }, append));
  }

  /** WATCH, a while, and EXEC. `meanwhile` runs right after WATCH. Resolves to null if WATCH has failed. */
  async #watching(
    key: string,
    database: number,
    way: Way,
    args: string[],
    meanwhile: () => Promise<unknown>,
  ): Promise<Outcome | null> {
    const world = this.#world;
    const watched = await call(world, way, (client) => ({ kind: 'watch', client, database, keys: [key] }));
    if (watched.kind !== 'reply') return null;
    const owner = world.oracle.ownerOf(key);
    await meanwhile();
    const watches = watched.watches.map((watch) => ({ ...watch, database }));
    const outcome = await call(world, way, transaction([callOf(args)], watches, database));
    if (outcome.kind === 'reply' && world.oracle.ownerOf(key) !== owner)
      world.count(outcome.reply === null ? 'watch broken across a move' : 'watch held across a move');
    return outcome.kind === 'reply' && outcome.reply === null ? { kind: 'refused' } : outcome;
  }

  async #appendIfUnchanged(ledger: Ledger, way: Way): Promise<void> {
    const world = this.#world;
    const [token, { key, database, length }] = [this.#token(), ledger];
    let seen = null as number | null;
    const outcome = await this.#watching(key, database, way, ['append', key, token], async () => {
      const read = await call(world, way, command(['strlen', key], database));
      if (read.kind === 'reply') seen = Number(read.reply);
      await world.time.sleep(world.random.spread(1, 200));
    });
    const end = outcome === null ? 0 : this.#endOf(outcome);
    ledger.wrote(token, length, end);
    ledger.check(
      !end || seen === null || end === seen + TOKEN_BYTES,
      () => `WA: EXEC ran although ${key} had changed`,
    );
  }

  /** A key that is missing, comes and goes again. */
  async #watchFlag(way: Way): Promise<void> {
    const world = this.#world;
    const key = `${world.random.pick(TAGS)}flag`;
    let hasChanged = false;
    const outcome = await this.#watching(key, 0, way, ['del', key], async () => {
      const before = world.oracle.changes.get(key);
      await call(world, way, transaction([callOf(['set', key, '1']), callOf(['del', key])], []));
      await world.time.sleep(world.random.spread(1, 300));
      hasChanged = world.oracle.changes.get(key) !== before;
    });
    world.check(
      outcome?.kind !== 'reply' || !hasChanged || world.oracle.hasLostShard,
      () => `WA: EXEC ran although ${key} had come and gone`,
    );
  }

  async #lookAtAll(ledger: Ledger): Promise<void> {
    const { key, database, length } = ledger;
    const outcome = await call(this.#world, 'proxy', command(['keys', '*'], database));
    if (outcome.kind !== 'reply') return;
    const keys = outcome.reply as string[];
    const isRight =
      new Set(keys).size === keys.length && (length === 0 || ledger.isVoid || keys.includes(key));
    this.#world.check(isRight, () => `HD: KEYS of all shards, with ${key}, are ${keys.join()}`);
  }

  async #lookAtShard(): Promise<void> {
    const world = this.#world;
    const args = world.random.pick([['keys', '*'], ['scan', '0', 'count', '5000'], ['randomkey']]);
    const node = world.anyNode();
    const calls = [{ command: slotsCommand, args: [slotsCommand.name] }, callOf(args)];
    const outcome = await call(world, 'direct', transaction(calls, []), node);
    if (outcome.kind !== 'reply') return;
    const [text, ...keys] = (outcome.reply as unknown[]).flat(2);
    const slots = JSON.parse(String(text)) as Ranges;
    if (node.store.shard.hiddenIn(0) > 0) world.count('look at a shard with hidden keys');
    for (const key of keys)
      if (typeof key === 'string' && key.startsWith('{'))
        world.check(contains(slots, keySlot(key)), () => `HD: ${args[0]} at ${node.url} shows ${key}`);
  }

  async #push(way: Way): Promise<void> {
    const token = this.#token();
    if ((await call(this.#world, way, command(['rpush', this.#queue, token]))).kind === 'reply')
      this.#pushed.push(token);
  }
}

function isLost({ oracle }: World, outcome: Outcome, code: string): boolean {
  const reply = replyOf(outcome);
  return oracle.hasLostShard && reply instanceof Error && reply.message.startsWith(code);
}

function replyOf(outcome: Outcome): Reply {
  return outcome.kind === 'reply' ? outcome.reply : null;
}

function textOf(outcome: Outcome): string {
  return String(replyOf(outcome) ?? '');
}
