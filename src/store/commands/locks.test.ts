/** Compares leases and locks with a simple model, across snapshots and rollbacks. */
import { expect, test } from 'vitest';
import { Random } from '../base/random.ts';
import { allowanceWith } from '../budget.ts';
import { FORMAT_MAX } from '../entry-format.ts';
import { call, Harness, type Reply, restored, snapshotOf } from '../testing/harness.ts';
import { tickCall } from './leases.ts';

const SEED = Number(process.env['KVORUM_SEED'] ?? 1);
const LIMITS: Readonly<Record<string, number>> = { mutex: 1, pair: 2, three: 3 };
const KEYS = ['a', 'b', 'c'];

interface Claim {
  readonly lease: number;
  value: string;
  /** Null until the store has shown it. */
  token: number | null;
}

class Model {
  time = 0;
  readonly leases = new Map<number, { ttl: number; deadline: number }>();
  readonly keys = new Map<string, number>();
  readonly queues: Record<string, Claim[]> = { mutex: [], pair: [], three: [] };
  /** The highest token of each lock so far. */
  readonly tokens: Record<string, number> = {};

  end(id: number): void {
    this.leases.delete(id);
    for (const [key, lease] of this.keys) if (lease === id) this.keys.delete(key);
    for (const name of Object.keys(LIMITS)) this.leave(name, id);
  }

  leave(name: string, id: number): void {
    this.queues[name] = this.queues[name]!.filter(({ lease }) => lease !== id);
  }

  placeOf(name: string, id: number): 'holds' | 'waits' | null {
    const at = this.queues[name]!.findIndex(({ lease }) => lease === id);
    return at === -1 ? null : at < LIMITS[name]! ? 'holds' : 'waits';
  }

  /** Applies a command that names a live lease. Returns the expected reply; `token`: that of the lease. */
  apply([command, ...args]: readonly string[], id: number): Reply {
    const [name = '', , , , , value = '', option] = args;
    const place = name in LIMITS ? this.placeOf(name, id) : null;
    if (command === 'SET') {
      this.keys.set(name, id);
      return 'OK';
    }
    if (command === 'KVORUM.LEASE') {
      const lease = this.leases.get(id)!;
      if (name === 'REVOKE') this.end(id);
      lease.deadline = this.time + lease.ttl;
      return name === 'REVOKE' ? 1 : lease.ttl;
    }
    if (command === 'KVORUM.UNLOCK') {
      this.leave(name, id);
      return place === null ? 0 : 1;
    }
    const queue = this.queues[name]!;
    if (args[2] === 'LEAVE') {
      if (place === 'waits') this.leave(name, id);
    } else if (place !== null) queue.find(({ lease }) => lease === id)!.value = value;
    else if (option === 'QUEUE' || queue.length < LIMITS[name]!)
      queue.push({ lease: id, value, token: null });
    return this.placeOf(name, id) === 'holds' ? 'token' : null;
  }
}

/** Checks that the store shows the model's state, and that each new token is the highest of its lock. */
function compare(kv: Harness, model: Model): void {
  const found: unknown[] = [kv.run('KVORUM.LEASE', 'LIST'), kv.run('KVORUM.LOCKS')];
  const names = Object.keys(LIMITS);
  const wanted: unknown[] = [
    Array.from(model.leases, ([id, { ttl, deadline }]) => {
      const keys = [...model.keys.values()].filter((lease) => lease === id).length;
      const locks = names.filter((name) => model.placeOf(name, id) !== null).length;
      return Object.entries({
        id,
        ttl,
        remaining: deadline - model.time,
        owner: 'default',
        keys,
        locks,
      }).flat();
    }),
    names.filter((name) => model.queues[name]!.length > 0),
  ];
  for (const key of KEYS) {
    found.push(kv.run('KVORUM.LEASE', 'OF', key), kv.run('EXISTS', key));
    wanted.push(model.keys.get(key) ?? null, Number(model.keys.has(key)));
  }
  let allWaiting = 0;
  for (const [name, limit] of Object.entries(LIMITS)) {
    const info = kv.run('KVORUM.LOCKINFO', name) as number[][][] | null;
    const queue = model.queues[name]!;
    const holders = queue.slice(0, limit).map((claim, at) => {
      if (claim.token === null) {
        claim.token = info?.[3]?.[at]?.[3] ?? 0;
        expect(claim.token).toBeGreaterThan(model.tokens[name] ?? 0);
        model.tokens[name] = claim.token;
      }
      return ['lease', claim.lease, 'token', claim.token, 'value', claim.value];
    });
    const waiters = queue.slice(limit).map(({ lease, value }) => ['lease', lease, 'value', value]);
    const waiting = waiters.length;
    allWaiting += waiting;
    found.push(info);
    wanted.push(queue.length === 0 ? null : Object.entries({ limit, holders, waiting, waiters }).flat());
    const newest = model.tokens[name] ?? 0;
    for (const token of [0, newest - 1, newest]) {
      found.push(kv.run('KVORUM.GUARD', name, `${token}`) === 'OK');
      wanted.push(queue.some((claim) => claim.token === token));
    }
  }
  const state = JSON.stringify([...found, kv.store.databases.at(0).locks.waiting]);
  expect(state).toBe(JSON.stringify([...wanted, allWaiting]));
}

test('leases and locks behave like the model, on the leader and on a follower', () => {
  const random = new Random();
  random.seed(SEED, 0);
  const below = (count: number): number => Math.floor(random.next() * count);
  const pick = <Item>(items: readonly Item[]): Item => items[below(items.length)]!;
  const [kv, model] = [new Harness(FORMAT_MAX), new Model()];
  const anyLease = (): number => (below(20) === 0 ? kv.now : pick([kv.now, ...model.leases.keys()]));
  const commandFor = (id: number): string[] => {
    const name = pick(Object.keys(LIMITS));
    const lock = `KVORUM.LOCK ${name} ${id} LIMIT ${LIMITS[name]} VALUE v${below(3)}`;
    return pick([
      ...Array<string>(4).fill(`${lock} QUEUE`),
      lock,
      `KVORUM.LOCK ${name} ${id} LEAVE`,
      `KVORUM.UNLOCK ${name} ${id}`,
      `SET ${pick(KEYS)} v LEASE ${id}`,
      `KVORUM.LEASE ${pick(['RENEW', 'RENEW', 'REVOKE'])} ${id}`,
    ]).split(' ');
  };

  for (let step = 0; step < 2000; step++) {
    const dice = below(100);
    if (dice < 12) {
      const ttl = 100 + 50 * below(10);
      model.leases.set(kv.run('KVORUM.LEASE', 'GRANT', `${ttl}`) as number, {
        ttl,
        deadline: model.time + ttl,
      });
    } else if (dice < 20) {
      const ms = 25 * below(4);
      kv.write(tickCall(ms));
      model.time += ms;
      for (const [id, { deadline }] of model.leases) if (deadline <= model.time) model.end(id);
    } else if (dice < 22) {
      const key = pick([...KEYS, ...Object.keys(LIMITS)]);
      kv.transaction([call('SET', key, 'v'), call('DEL', key)]);
      if (key in LIMITS) model.queues[key] = [];
      model.keys.delete(key);
    } else if (dice < 24) kv.store.replaceWith(restored(snapshotOf(kv.store)));
    else if (dice < 30 && model.leases.size > 0) {
      const before = [kv.store.digest(), kv.store.bytes];
      const commands = Array.from({ length: 6 }, () => commandFor(pick([...model.leases.keys()])));
      commands.splice(below(6), 0, pick([['FLUSHALL'], ['DEL', 'mutex'], ['KVORUM.LEASE', 'GRANT', '100']]));
      commands.push(['SETRANGE', 'large', '50000000', 'x']);
      kv.allowance = allowanceWith(kv.store.bytes, 1e6, 1e6);
      expect(String(kv.transaction(commands.map((args) => call(...args))))).toContain('OOM');
      kv.allowance = null;
      expect([kv.store.digest(), kv.store.bytes]).toEqual(before);
    } else {
      const id = anyLease();
      const args = commandFor(id);
      const reply = kv.run(...args);
      const wanted = model.leases.has(id) ? model.apply(args, id) : undefined;
      compare(kv, model);
      const token = model.queues[args[1]!]?.find(({ lease }) => lease === id)?.token;
      if (wanted === undefined) expect(String(reply)).toMatch(/^0$|NOLEASE/);
      else expect(reply, args.join(' ')).toBe(wanted === 'token' ? token : wanted);
      continue;
    }
    compare(kv, model);
  }
  const follower = kv.follower();
  expect([follower.digest(), follower.bytes]).toEqual([kv.store.digest(), kv.store.bytes]);
  kv.write(tickCall(1000));
  expect(kv.store.bytes).toBe(0);
});

test('a snapshot and a digest show the leases as they were when it began', () => {
  const kv = new Harness(FORMAT_MAX);
  const id = String(kv.run('KVORUM.LEASE', 'GRANT', '1000'));
  kv.run('KVORUM.LOCK', 'l', id);
  const digest = kv.store.digest();
  const [encoder, started] = [kv.store.startSnapshot(), kv.store.startDigest()];
  kv.write(tickCall(1));
  expect(kv.store.digest()).not.toBe(digest);
  kv.run('KVORUM.LEASE', 'REVOKE', id);
  expect([restored([encoder.next(2 ** 20)!]).digest(), started.step()]).toEqual([digest, digest]);
});
