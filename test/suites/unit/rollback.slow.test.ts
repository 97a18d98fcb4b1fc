/**
 * Random commands, transactions and scripts over all types are stopped at random points. A second store gets
 * only the requests that were not stopped, without a budget, and must not differ in anything.
 */
import { expect, test } from 'vitest';
import { hasArity } from '../../../src/store/arity.ts';
import { meter } from '../../../src/store/base/meter.ts';
import type { Call, DataCommand } from '../../../src/store/command.ts';
import { selectedCommand } from '../../../src/store/commands/databases.ts';
import type { SnapshotEncoder } from '../../../src/store/encoding/snapshot.ts';
import { FORMAT_MAX } from '../../../src/store/entry-format.ts';
import { StateMachine } from '../../../src/store/state-machine.ts';
import { dataCommandOf } from '../../../src/store/table.ts';
import { call, Recorder, restored, snapshotOf } from '../../../src/store/testing/harness.ts';
import { typeOf } from '../../../src/store/types/value.ts';
import { commandOf, Source } from '../../differential/group.ts';
import { replicatedGroups } from '../../soak/replicas/commands.ts';
import { SEED } from '../../support/seed.ts';

const REQUESTS = Number(process.env['KVORUM_ROLLBACK_REQUESTS'] ?? 3000);
const DATABASES = 2;
/** Runs the commands in ARGV, each preceded by its number of arguments. */
const RUN_ALL = `local at = 1
while at <= #ARGV do redis.pcall(unpack(ARGV, at + 1, at + ARGV[at])) at = at + ARGV[at] + 1 end
return at`;
const RARE = [
  ['FLUSHDB'],
  ['FLUSHALL'],
  ['SCRIPT', 'FLUSH'],
  ['FUNCTION', 'FLUSH'],
  ['SETRANGE', 'a', '20000', 'in place'],
  ['APPEND', 'b', 'x'.repeat(9000)],
  ['HSET', 'c', ...Array.from({ length: 1200 }, (_, at) => `m${at}`)],
  ['ZADD', 'd', ...Array.from({ length: 400 }, (_, at) => String(at))],
  ['SADD', 'e', ...Array.from({ length: 600 }, (_, at) => String(at))],
  ['RPUSH', 'f', ...Array.from({ length: 300 }, (_, at) => String(at))],
];

const groups = await replicatedGroups();

function randomCall(source: Source): Call {
  for (;;) {
    const args = source.chance(0.03) ? source.pick(RARE) : commandOf(source.pick(groups), source);
    const command = dataCommandOf(args);
    if (command === undefined || !hasArity(command, args) || command.flags.includes('no_multi')) continue;
    // Strings of hundreds of megabytes only make the test slow.
    const isFar =
      /^(?:setrange|setbit|bitfield)$/.test(command.name) && args.some((arg) => /^#?\d{7}/.test(arg));
    // Reads with random replies are left out, because each store draws its own random numbers for them.
    const varies = command.replyVaries === true || command.name.includes('rand');
    if (!isFar && (command.write || !varies)) return { command, args };
  }
}

function randomScript(source: Source): Call {
  const calls = Array.from({ length: 1 + source.below(8) }, () => randomCall(source).args);
  return call('EVAL', RUN_ALL, '0', ...calls.flatMap((args) => [String(args.length), ...args]));
}

function randomRequest(source: Source): Call[] {
  if (source.chance(0.3)) return [source.chance(0.5) ? randomScript(source) : randomCall(source)];
  return Array.from({ length: 2 + source.below(8) }, () => {
    if (source.chance(0.05)) return { command: selectedCommand, args: ['', String(source.below(DATABASES))] };
    return source.chance(0.1) ? randomScript(source) : randomCall(source);
  });
}

/** A store, and all events that its listener receives. */
class Observed {
  readonly store: StateMachine;
  received: string[] = [];
  /** What each write of the last request was charged. */
  charges: number[] = [];

  constructor(store: StateMachine) {
    this.store = store;
    store.databases.count = DATABASES;
    const receive = (...words: unknown[]): number =>
      this.received.push(JSON.stringify([store.writeNumber, ...words]));
    store.listener = {
      changed(key, entry, database) {
        const value = entry?.value;
        const shown =
          value === undefined ? entry === null : typeof value === 'string' ? value : typeOf(value);
        // Watchers are not sent long strings, whose form differs between nodes.
        receive(
          'changed',
          key,
          (typeof value === 'string' || (value !== undefined && 'length' in value)) && value.length > 4096
            ? 'long'
            : shown,
          database,
        );
      },
      cleared: (database) => void receive('cleared', database),
      swapped: (database) => void receive('swapped', database),
      event: (...event) => void receive('event', ...event),
      message: (...message) => Math.min(1, receive('message', ...message)),
      metaChanged: (...change) => void receive('meta', ...change),
      denied() {},
      restored() {},
    };
  }

  /**
   * Runs the request with a budget of `bytes`, and then a write with a random result. Null: without a budget.
   */
  run(
    calls: readonly Call[],
    time: number,
    bytes: number | null,
  ): { isStopped: boolean; replies: unknown[] } {
    const { store } = this;
    const recorder = new Recorder();
    [this.received, this.charges] = [[], []];
    store.beginEntry(store.appliedIndex + 1, time, FORMAT_MAX);
    const limited = bytes === null ? calls : calls.map((each) => this.#limited(each, bytes));
    const [first] = limited;
    let stop = null;
    if (limited.length > 1) stop = store.executeTransaction(limited, [], recorder);
    else if (first !== undefined) stop = store.execute(first.command, first.args, recorder);
    const { command, args } = call('EVAL', "return redis.call('SET', 'chance', math.random(1e9))", '0');
    store.execute(command, args, recorder);
    store.endEntry();
    return { isStopped: stop !== null, replies: recorder.replies };
  }

  #limited({ command, args }: Call, bytes: number): Call {
    if (!command.write) return { command, args };
    const run: DataCommand['run'] = (...given) => {
      if (this.charges.length === 0) meter.left = bytes;
      const { left } = meter;
      try {
        command.run(...given);
      } finally {
        this.charges.push(left - meter.left);
      }
    };
    // Half of the short calls are committed at their first change.
    const direct = command.direct === 'short' && bytes % 2 === 1 ? 'short' : undefined;
    return { command: { ...command, direct, run }, args };
  }
}

function rest(snapshot: SnapshotEncoder, blocks: Uint8Array[], count = Infinity): boolean {
  for (let left = count; left > 0; left--) {
    const block = snapshot.next(64);
    if (block === null) return true;
    blocks.push(block);
  }
  return false;
}

test('a request aborted for exceeding its budget leaves no trace, and is aborted at the same point on every node', () => {
  const source = new Source(SEED);
  const leader = new Observed(new StateMachine());
  const reference = new Observed(new StateMachine());
  const library = new Observed(new StateMachine({ kind: 'heap', timed: false }));
  let restarted = new Observed(new StateMachine());
  let taking = {
    snapshot: leader.store.startSnapshot(),
    blocks: [] as Uint8Array[],
    digest: leader.store.digest(),
  };
  const stoppedAfterWriting = new Set<string>();
  let [time, stops] = [1_700_000_000_000, 0];
  for (let count = 0; count < REQUESTS; count++) {
    time += source.below(400);
    const calls = randomRequest(source);
    const bytes = source.chance(0.5)
      ? 2 ** 24
      : source.below(source.pick([500, 2000, 6000, 40_000, 400_000]));
    const about = `seed ${SEED}, request ${count}, ${bytes} bytes: ${JSON.stringify(calls.map(({ args }) => args)).slice(0, 2000)}`;

    const { isStopped, replies } = leader.run(calls, time, bytes);
    const expected = reference.run(isStopped ? [] : calls, time, null).replies;
    if (isStopped) {
      stops++;
      expect(String(replies.shift()), about).toMatch(/not applied/);
      for (const { command } of calls
        .filter((each) => each.command.write)
        .slice(0, leader.charges.length - 1))
        stoppedAfterWriting.add(command.group);
    }
    expect({ replies, received: leader.received }, about).toEqual({
      replies: expected,
      received: reference.received,
    });
    for (const other of [library, restarted]) {
      other.run(calls, time, bytes);
      expect(other.charges, about).toEqual(leader.charges);
    }
    const facts = ({ store }: Observed): unknown[] => [
      store.size,
      store.bytes,
      store.expiring,
      store.writeNumber,
      ...store.databases.all.flatMap((each) =>
        each.size > 0 ? [each.database, each.bytes, each.earliestExpiry] : [],
      ),
      ...['a', 'b', 'c', 'missing'].map((key) => store.version(key)),
    ];
    expect(facts(leader), about).toEqual(facts(reference));
    if (count % 8 === 0) expect(leader.store.digest(), about).toBe(reference.store.digest());

    // A snapshot that is written meanwhile holds the state at the time when it started.
    if (!rest(taking.snapshot, taking.blocks, count % 50 === 0 ? Infinity : source.below(2))) continue;
    expect(restored(taking.blocks).digest(), about).toBe(taking.digest);
    if (source.chance(0.3)) restarted = new Observed(restored(snapshotOf(leader.store)));
    taking = { snapshot: leader.store.startSnapshot(), blocks: [], digest: leader.store.digest() };
  }
  for (const other of [reference, library, restarted])
    expect(other.store.digest()).toBe(leader.store.digest());
  expect(stops).toBeGreaterThan(REQUESTS / 10);
  expect([...stoppedAfterWriting]).toEqual(
    expect.arrayContaining([
      'string',
      'list',
      'hash',
      'set',
      'sorted-set',
      'stream',
      'json',
      'bitmap',
      'geo',
      'scripting',
    ]),
  );
}, 600_000);
