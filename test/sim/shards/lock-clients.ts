/**
 * Clients that register keys under leases and compete for locks in all shards. They are paused and killed at
 * random, and they send guarded writes even when they may have lost the lock. `lease-oracle.ts` checks them.
 */
import { callOf } from '../../../src/store/table.ts';
import type { Reply } from '../../../src/store/testing/harness.ts';
import type { ProgressEvent } from '../../soak/locks/history.ts';
import { call, command, type RequestFactory, type Routing, transaction, waitingLock } from './caller.ts';
import { TAGS } from './clients.ts';
import type { KnownLease, SimLock } from './lease-oracle.ts';
import type { World } from './world.ts';

const TTLS_MS = [100, 200, 400, 1000];

/** The result of a request that may or may not have run. */
const UNKNOWN = Symbol('unknown');
const NOT_RUN = Symbol('not run');

/** A lease as its client sees it. */
interface Held {
  readonly known: KnownLease;
  /** Whether the client has stopped relying on the lease. */
  isLost: boolean;
  /** The attempt at a lock that is in progress. */
  attempt: string | null;
}

function isError(reply: unknown, code: string): boolean {
  return reply instanceof Error && reply.message.startsWith(code);
}

export class LockClient {
  readonly #world: World;
  readonly #name: string;
  /** Infinite for a client that was killed. */
  #pausedUntil = 0;
  #attempts = 0;

  constructor(world: World, name: string) {
    this.#world = world;
    this.#name = name;
  }

  /**
   * Runs clients one after the other until the faults stop. Resolves when the last has ended or was killed.
   */
  static async runMany(world: World, name: string): Promise<void> {
    for (let life = 1; !world.faultsStopped; life++) {
      const client = new LockClient(world, `${name}.${life}`);
      await Promise.race([client.#run(), client.#pauseUntilKilled()]);
    }
  }

  async #pauseUntilKilled(): Promise<void> {
    const { random, time, leases } = this.#world;
    while (this.#pausedUntil < Infinity) {
      await time.sleep(this.#pausedUntil - Math.min(this.#pausedUntil, time.now) + random.spread(100, 1500));
      const isKilled = this.#world.faultsStopped || random.chance(0.3);
      this.#pausedUntil = isKilled ? Infinity : time.now + random.spread(30, 500);
      leases.history.push({ type: 'paused', at: time.now, until: this.#pausedUntil, client: this.#name });
    }
  }

  async #run(): Promise<void> {
    const world = this.#world;
    const { random } = world;
    while (!world.faultsStopped) {
      const [ttl, sentAt] = [random.pick(TTLS_MS), world.time.now];
      const id = await this.#send('proxy', command(['kvorum.lease', 'grant', String(ttl)]));
      if (typeof id !== 'number') await this.#sleep(20);
      else await this.#use({ known: world.leases.granted(id, ttl, sentAt), isLost: false, attempt: null });
    }
  }

  async #use(held: Held): Promise<void> {
    const world = this.#world;
    const { random } = world;
    world.start(this.#watchDeadline(held));
    world.start(this.#renew(held));
    const isComplete = (await this.#register(held)) && (await this.#register(held));
    while (
      !held.isLost &&
      !world.faultsStopped &&
      (await this.#compete(held, random.pick(world.leases.locks)))
    ) {
      if (isComplete && random.chance(0.3)) await this.#inspect(held);
      if (random.chance(0.3)) break;
    }
    this.#record(held, 'releasing');
    held.isLost = true;
    if (random.chance(0.3)) return;
    held.known.isRevoked = true;
    const reply = await this.#send('proxy', command(['kvorum.lease', 'revoke', String(held.known.id)]));
    if (typeof reply === 'number') world.leases.revoked(held.known);
  }

  /** Does what a client library does with its abort signal. */
  async #watchDeadline(held: Held): Promise<void> {
    const { time } = this.#world;
    while (time.now < held.known.validUntil) await this.#sleep(held.known.validUntil - time.now);
    this.#record(held, 'aborted');
    held.isLost = true;
  }

  async #renew(held: Held): Promise<void> {
    const { time, leases } = this.#world;
    const { known } = held;
    for (await this.#sleep(known.ttl / 3); !held.isLost; await this.#sleep(known.ttl / 3)) {
      const sentAt = time.now;
      const reply = await this.#send('proxy', command(['kvorum.lease', 'renew', String(known.id)]));
      if (typeof reply === 'number') leases.renewed(known, sentAt);
    }
  }

  /** Sets a new key under the lease. Resolves to false if that may have failed. */
  async #register({ known }: Held): Promise<boolean> {
    const key = `${this.#world.random.pick(TAGS)}member ${known.id} ${known.keys.length}`;
    const reply = await this.#send(this.#anyWay(), command(['set', key, 'x', 'lease', String(known.id)]));
    if (reply === 'OK') known.keys.push(key);
    return reply === 'OK';
  }

  /** While the lease lives, all shards together show each of its keys once. */
  async #inspect({ known }: Held): Promise<void> {
    const world = this.#world;
    const subcommand = world.random.pick(['info', 'keys']);
    const reply = await this.#send('proxy', command(['kvorum.lease', subcommand, String(known.id)]));
    if (typeof reply === 'symbol' || world.oracle.hasLostShard || known.endedAt < Infinity) return;
    world.count(`lease ${subcommand}`);
    const items = [reply].flat();
    const isRight =
      subcommand === 'keys'
        ? String(items) === String(known.keys.toSorted())
        : items[items.indexOf('keys') + 1] === known.keys.length;
    world.check(
      isRight,
      () => `LK: ${subcommand} of a lease with ${known.keys.join()}: ${JSON.stringify(reply)}`,
    );
  }

  /**
   * Waits for the lock, writes under its guard and releases it. Resolves to whether the lease can be used
   * again, which a delayed request rules out.
   */
  async #compete(held: Held, { key, limit }: SimLock): Promise<boolean> {
    const world = this.#world;
    const { random, time } = world;
    const { history } = world.leases;
    const lease = held.known.id;
    const attempt = (held.attempt = `${this.#name}/${++this.#attempts}`);
    history.push({
      type: 'request',
      at: time.now,
      attempt,
      client: this.#name,
      lock: key,
      limit,
      lease,
      // An ended lease has lost its place. A shard that does not know of the end yet may queue it anew.
      get waitsUntil() {
        return held.known.endedAt;
      },
    });
    const args = ['kvorum.lock', key, String(lease), 'limit', String(limit), 'queue'];
    const waitMs = random.pick([null, '0', '100']);
    const ask = (): Promise<unknown> =>
      waitMs === null
        ? this.#send(this.#anyWay(), command(args))
        : this.#send('proxy', waitingLock([...args, 'wait', waitMs]));
    let isCertain = true;
    let token: unknown;
    while (typeof (token = await ask()) !== 'number') {
      if (token === null) this.#record(held, 'queued');
      isCertain &&= token !== UNKNOWN;
      if (held.isLost || token instanceof Error || world.faultsStopped) return false;
      await this.#sleep(random.spread(5, 60));
    }
    history.push({ type: 'granted', at: time.now, attempt, token });
    if (held.isLost || time.now >= held.known.validUntil) this.#record(held, 'aborted');
    for (let left = 1 + random.below(2); left > 0; left--) {
      await this.#sleep(random.spread(1, 40));
      await this.#write(attempt, key, token);
    }
    if (!isCertain) return false;
    this.#record(held, 'releasing');
    const reply = await this.#send(this.#anyWay(), command(['kvorum.unlock', key, String(lease)]));
    if (typeof reply !== 'number') return false;
    this.#record(held, 'released');
    held.attempt = null;
    if (random.chance(0.2)) await this.#write(attempt, key, token);
    return true;
  }

  async #write(attempt: string, key: string, token: number): Promise<void> {
    const { time, leases, plan } = this.#world;
    // With transactions across shards, the counter is in another quarter of the slots than its lock.
    const tag = plan.transactions && TAGS.at(TAGS.findIndex((each) => key.startsWith(each)) - 1);
    const calls = [
      callOf(['kvorum.guard', key, String(token)]),
      callOf(['incr', `${tag ?? ''}${key} writes`]),
    ];
    const sentAt = time.now;
    const reply = await this.#send(tag === null ? this.#anyWay() : 'proxy', transaction(calls, []));
    if (typeof reply === 'symbol') return;
    const result = Array.isArray(reply) ? reply[1] : null;
    // Memory is full.
    if (result instanceof Error) return;
    leases.history.push({ type: 'write', sentAt, at: time.now, attempt, sequence: result as number | null });
  }

  #record({ attempt }: Held, type: ProgressEvent['type']): void {
    if (attempt !== null) this.#world.leases.history.push({ type, at: this.#world.time.now, attempt });
  }

  #anyWay(): Routing {
    return this.#world.random.pick<Routing>(['proxy', 'redirects']);
  }

  async #send(way: Routing, ask: RequestFactory): Promise<Reply | typeof UNKNOWN | typeof NOT_RUN> {
    this.#world.leases.requests++;
    const outcome = await call(this.#world, way, ask);
    this.#world.leases.requests--;
    await this.#sleep(0);
    if (outcome.kind !== 'reply') return outcome.kind === 'refused' ? NOT_RUN : UNKNOWN;
    const { reply } = outcome;
    const isExpected = !(reply instanceof Error) || isError(reply, 'NOLEASE') || isError(reply, 'NOTHELD');
    this.#world.check(isExpected, () => `a lock client got the unexpected reply ${String(reply)}`);
    return reply;
  }

  /** Also sleeps until the end of a pause. */
  async #sleep(ms: number): Promise<void> {
    const { time } = this.#world;
    if (ms > 0) await time.sleep(ms);
    if (this.#pausedUntil === Infinity) await new Promise(() => {});
    if (time.now < this.#pausedUntil) await this.#sleep(this.#pausedUntil - time.now);
  }
}
