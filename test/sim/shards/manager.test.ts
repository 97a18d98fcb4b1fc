/** Tests the transaction manager and the resolver, with plans written by hand. All times are virtual. */
import { describe, expect, test } from 'vitest';
import type { Client, Request } from '../../../src/server/engine/request.ts';
import { encoded } from '../../../src/server/transactions/parts.ts';
import type { Piece, Plan } from '../../../src/server/transactions/plan.ts';
import { keysOf, type Watch } from '../../../src/store/command.ts';
import type { Once } from '../../../src/store/replicated/exactly-once.ts';
import { sha1 } from '../../../src/store/scripts/sha1.ts';
import { keySlot } from '../../../src/store/slots/slot.ts';
import { callOf } from '../../../src/store/table.ts';
import { Recorder } from '../../../src/store/testing/harness.ts';
import type { SimNode } from './node.ts';
import { HIGH, LOW, runSharded, type Story } from './scripted.ts';

/** A key of `main`, which is the coordinator, and a key of `s2`. The shard `s3` has no slots. */
const [A, B] = [`${LOW}a`, `${HIGH}b`];
const KEYED: Once = { kind: 'key', key: 'transfer', fingerprint: 'f' };

function piece(call: string | readonly string[], database = 0): Piece {
  const { command, args } = callOf(typeof call === 'string' ? call.split(' ') : call);
  return { command, args, database, slot: keySlot(keysOf(command, args)[0]!) };
}

/** Tries each list in turn, and replies with an array of the last list's replies. */
function planOf(lists: readonly (readonly Piece[])[], watches: readonly Watch[] = []): Plan {
  const pieces = lists.flat();
  const writes = pieces.some(({ command }) => command.write);
  return {
    slots: [...new Set(pieces.map(({ slot }) => slot))],
    watches,
    isVersionedRead: !writes,
    *steps() {
      let replies: readonly Uint8Array[] = [];
      for (const list of lists) replies = yield list;
      const head = encoded((reply) => reply.array(replies.length));
      return { reply: Buffer.concat([head, ...replies]), applies: writes };
    },
  };
}

const multi = (...calls: string[]): Plan => planOf([calls.map((call) => piece(call))]);
const INCREMENT = multi(`incr ${A}`, `incr ${B}`);
const READ = multi(`get ${A}`, `get ${B}`);

/** Resolves to the reply, to `-` and the text of an error, to `-refused`, or to `-crashed`. */
async function run(
  node: SimNode,
  plan: Plan,
  once: Once | null = null,
  repeated = () => {},
): Promise<unknown> {
  const recorder = new Recorder();
  const client: Client = { reply: recorder, userName: 'default', settled() {}, refused() {}, repeated };
  const request: Request = { kind: 'transaction', client, calls: [], watches: [], once };
  const wasRun = await node.unlessCrashed(node.shards.transactions.run(plan, request));
  if (wasRun !== true) return wasRun === null ? '-crashed' : '-refused';
  expect(recorder.replies).toHaveLength(1);
  const [reply] = recorder.replies;
  return reply instanceof Error ? `-${reply.message}` : reply;
}

/** Waits until no shard has a prepare or a decision. */
async function finished({ world }: Story): Promise<void> {
  const isBusy = (): boolean =>
    world.groups.some(
      ({ witness: { shard } }) => shard.transactions.size + shard.transactions.decisions.size,
    );
  while (isBusy()) await world.time.sleep(20);
}

async function counters(story: Story): Promise<number[]> {
  return (await story.send('s3', `get ${A}`, `get ${B}`)).map(Number);
}

describe('without faults', () => {
  test('commits in both shards, and soon leaves no state', () =>
    runSharded(3, async (story) => {
      for (const [at, name] of ['main', 's2', 's3'].entries())
        expect(await run(story.node(name), INCREMENT)).toEqual([at + 1, at + 1]);
      const began = story.world.time.now;
      await finished(story);
      expect(story.world.time.now - began).toBeLessThan(300);
      expect(await counters(story)).toEqual([3, 3]);
    }));

  test('runs each piece in its database, and only the last list of a plan', () =>
    runSharded(3, async (story) => {
      const last = [piece(`incr ${A}`, 1), piece(`incr ${B}`), piece(`incr ${A}`, 2), piece(`incr ${A}`, 1)];
      const plan = planOf([[piece(`incrby ${A} 10`), piece(`incr ${B}`)], last]);
      expect(await run(story.node('s3'), plan)).toEqual([1, 1, 1, 2]);
      const reads = [0, 1, 2].flatMap((database) => [
        piece(`get ${A}`, database),
        piece(`get ${B}`, database),
      ]);
      expect(await run(story.node('s3'), planOf([reads]))).toEqual([null, '1', '2', null, '1', null]);
    }));

  test('copies a script to the shard that needs it', () =>
    runSharded(3, async (story) => {
      const script = "return redis.call('incr', KEYS[1])";
      await story.send('s3', ['eval', script, '1', A]);
      const plan = planOf([[A, B].map((key) => piece(['evalsha', sha1(script), '1', key]))]);
      expect(await run(story.node('s3'), plan)).toEqual([2, 1]);
    }));

  test('applies nothing if a watched key has changed or a guard fails', () =>
    runSharded(3, async (story) => {
      const watches = [{ key: B, version: story.node('s2').store.version(B) }];
      const plan = planOf([[piece(`incr ${A}`), piece(`incr ${B}`)]], watches);
      expect(await run(story.node('s3'), plan)).toEqual([1, 1]);
      expect(await run(story.node('s3'), plan)).toBeNull();
      expect(await run(story.node('s3'), { ...READ, watches })).toBeNull();
      const guarded = multi(`incr ${A}`, `kvorum.guard ${HIGH}lock 1`);
      expect(await run(story.node('s3'), guarded)).toMatch(/^-/);
      expect(await counters(story)).toEqual([1, 1]);
    }));

  test('completes every request under contention, and no read sees half of one', () =>
    runSharded(3, async (story) => {
      const nodes = ['main', 's2', 's3'].map((name) => story.node(name));
      const reversed = multi(`incr ${B}`, `incr ${A}`);
      const results = await Promise.all(
        Array.from({ length: 60 }, async (_, at) => {
          await story.sleep(3 * at);
          return run(nodes[at % 3]!, [INCREMENT, reversed, READ, INCREMENT][at % 4]!);
        }),
      );
      for (const result of results as unknown[][]) expect(result).toEqual([result[0], result[0]]);
      expect(await counters(story)).toEqual([45, 45]);
    }));

  test('reads without a log entry', () =>
    runSharded(3, async (story) => {
      const lengths = (): number[] => story.world.groups.map(({ committed }) => committed.length);
      await story.send('s3', `set ${A} 1`, `set ${B} 2`);
      const before = lengths();
      expect(await run(story.node('s3'), READ)).toEqual(['1', '2']);
      expect(lengths()).toEqual(before);
    }));
});

describe('an idempotent write', () => {
  test('gets its first reply again, even while the other shard is down', () =>
    runSharded(3, async (story) => {
      let repeats = 0;
      const send = (): Promise<unknown> => run(story.node('s3'), INCREMENT, KEYED, () => void repeats++);
      expect([await send(), repeats]).toEqual([[1, 1], 0]);
      expect([await send(), repeats]).toEqual([[1, 1], 1]);
      story.stop('s2', 20_000);
      await story.sleep(200);
      expect([await send(), repeats]).toEqual([[1, 1], 2]);
    }));

  test('records a failed watch, but not a full disk', () =>
    runSharded(3, async (story) => {
      story.group('s2').isDiskFull = true;
      expect(await run(story.node('s3'), INCREMENT, KEYED)).toMatch(/^-OOM/);
      story.group('s2').isDiskFull = false;
      const watches = [{ key: B, version: 12_345 }];
      expect(await run(story.node('s3'), { ...INCREMENT, watches }, KEYED)).toBeNull();
      expect(await run(story.node('s3'), INCREMENT, KEYED)).toBeNull();
      expect(await counters(story)).toEqual([0, 0]);
    }));
});

describe('a crash at each step', () => {
  /** Resolves when this many entries with transaction messages have reached the stage. */
  async function afterStep(story: Story, count: number, wanted: string): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    const { nemesis } = story.world;
    let seen = 0;
    nemesis.saw = (stage, _group, { payload }) => {
      const isStep = /kvorum\.(?:prepare|transaction)/.test(Buffer.from(payload).toString('latin1'));
      if (isStep && stage === wanted && ++seen === count) resolve();
    };
    await promise;
  }

  const victims = [
    ['manager', 's3'],
    ['coordinator', 'main'],
    ['participant', 's2'],
  ] as const;
  const cases = victims.flatMap(([role, name]) =>
    [300, 7000].flatMap((downMs) =>
      ['proposed', 'committed'].map((stage) => ({ role, name, downMs, stage })),
    ),
  );

  test.for(cases)(
    'of the $role for $downMs ms, once the step is $stage, is atomic',
    ({ name, downMs, stage }) =>
      runSharded(3, async (story) => {
        // Two prepares, decide, commit and forget.
        for (let step = 1; step <= 5; step++) {
          const [before = 0] = await counters(story);
          const crashed = afterStep(story, step, stage).then(() => story.stop(name, downMs)());
          const result = await run(story.node('s3'), INCREMENT);
          await crashed;
          await finished(story);
          const [a, b] = await counters(story);
          expect(b).toBe(a);
          if (Array.isArray(result)) expect([result, a]).toEqual([[before + 1, before + 1], before + 1]);
          else if (result === '-refused') expect([a, downMs]).toEqual([before, 7000]);
          else expect(result).toMatch(name === 's3' ? /^-crashed/ : downMs > 300 ? /^-UNKNOWN/ : /^$/);
          expect([before, before + 1]).toContain(a);
        }
      }),
  );

  test('of the coordinator never makes an idempotent write fail after it was applied', () =>
    runSharded(3, async (story) => {
      const crashed = afterStep(story, 3, 'committed').then(() => story.stop('main', 7000)());
      expect(await run(story.node('s3'), INCREMENT, KEYED)).toMatch(/^-UNKNOWN/);
      await crashed;
      expect(await run(story.node('s3'), INCREMENT, KEYED)).toEqual([1, 1]);
      expect(await counters(story)).toEqual([1, 1]);
    }));
});

describe('a lock on all slots', () => {
  test('fails if the work outlasts the locks, and unlocks if the work fails', () =>
    runSharded(3, async (story) => {
      const { transactions } = story.node('s3').shards;
      await expect(transactions.withAllSlotsLocked(() => story.sleep(8000))).rejects.toThrow(/^TRYAGAIN/);
      const failing = (): Promise<void> => Promise.reject(new Error('no space'));
      await expect(transactions.withAllSlotsLocked(failing)).rejects.toThrow('no space');
      await story.sleep(50);
      expect(story.world.groups.map(({ witness }) => witness.shard.transactions.size)).toEqual([0, 0, 0]);
    }));
});

test('a node that stops gracefully first commits what it has acknowledged', () =>
  runSharded(3, async (story) => {
    const { shards } = story.node('s3');
    expect(await run(story.node('s3'), INCREMENT)).toEqual([1, 1]);
    await shards.transactions.drain();
    shards.stop();
    await story.sleep(50);
    expect(story.group('s2').witness.shard.transactions.size).toBe(0);
    expect(await run(story.node('s3'), INCREMENT)).toBe('-refused');
  }));
