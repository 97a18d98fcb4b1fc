/** Entries of log format 8 must behave exactly as in release 0.5.0. Both stores run in this process. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { allowanceFor } from '../../src/store/budget.ts';
import { BatchEncoder } from '../../src/store/encoding/batch.ts';
import { loggedCommand } from '../../src/store/encoding/logged.ts';
import { FORMAT_OF } from '../../src/store/entry-format.ts';
import { StateMachine } from '../../src/store/state-machine.ts';
import { snapshotOf } from '../../src/store/testing/harness.ts';
import { commandOf, Source } from '../differential/group.ts';
import { replicatedGroups } from '../replicas/commands.ts';
import { callOfSample, filled, SAMPLES } from '../steps/samples.ts';
import { PreviousRelease } from './release.ts';

const START = 1_700_000_000_000;
/** Stores the reply to a command, and the steps that the script has been charged for it. */
const TIMED = "redis.call('SET', 'seen', cmsgpack.pack(redis.pcall(unpack(ARGV)), os.clock(), tostring({})))";

let release: PreviousRelease;
let StoreBefore: typeof StateMachine;

beforeAll(async () => {
  release = await PreviousRelease.checkOut('0.5.0');
  ({ StateMachine: StoreBefore } = await release.load<{ StateMachine: typeof StateMachine }>(
    'store/state-machine.ts',
  ));
});
afterAll(() => release?.remove());

/** A store of each release. */
class Pair {
  readonly old = new StoreBefore();
  readonly now = new StateMachine();

  constructor(snapshot: readonly Uint8Array[] = snapshotOf(new StateMachine())) {
    for (const store of [this.old, this.now]) {
      const decoder = store.beginRestore();
      for (const block of snapshot) decoder.push(block);
      decoder.finish();
    }
  }

  /** Applies the commands as one entry. `isFull`: with the smallest memory budget. */
  apply(commands: readonly (readonly string[])[], isFull = false): void {
    const encoder = new BatchEncoder();
    encoder.format = FORMAT_OF.budgets;
    if (isFull) encoder.addAllowance(allowanceFor(this.old.bytes, 0, this.old.bytes));
    for (const args of commands) encoder.addCommand(args);
    const index = this.old.appliedIndex + 1;
    const payload = encoder.finish(START + index);
    for (const store of [this.old, this.now]) store.applyBatch(index, payload);
    expect(this.now.peek('seen'), commands.join(' ').slice(0, 500)).toBe(this.old.peek('seen'));
  }

  expectSameDigest(): void {
    expect(this.now.digest()).toBe(this.old.digest());
  }
}

test('random commands have the same effects and prices', async () => {
  for (const [seed, group] of (await replicatedGroups()).entries()) {
    const source = new Source(seed);
    const pair = new Pair();
    for (let left = 150; left > 0; left--) {
      const args = commandOf(group, source);
      if (args.some((arg) => /^#?\d{7,10}$/.test(arg))) continue;
      const isAlone = loggedCommand(args, false) !== undefined && source.chance(0.5);
      pair.apply([isAlone ? args : ['EVAL', TIMED, '0', ...args]], source.chance(0.1));
    }
    pair.expectSameDigest();
  }
});

test('commands that visit large values have the same effects and prices', () => {
  const size = 140;
  const harness = filled(FORMAT_OF.budgets, size);
  const snapshot = snapshotOf(harness.store);
  const unchanged = new Pair(snapshot);
  for (const sample of SAMPLES) {
    const { command, args } = callOfSample(sample, harness, size);
    const pair = command.write ? new Pair(snapshot) : unchanged;
    pair.apply([['EVAL', TIMED, '0', ...args]]);
    if (command.write) pair.expectSameDigest();
  }
});

test('a script is stopped at the same step', () => {
  const pair = new Pair();
  pair.apply([['CONFIG', 'SET', 'script-step-limit', '3000000']]);
  const fits = (count: number): boolean => {
    pair.apply([
      ['EVAL', "redis.call('SET', 'seen', ARGV[1]) for i = 1, ARGV[1] do end", '0', String(count)],
    ]);
    return pair.old.peek('seen') === String(count);
  };
  let [most, tooMany] = [1, 3_000_000];
  while (most + 1 < tooMany) {
    const middle = (most + tooMany) >>> 1;
    if (fits(middle)) most = middle;
    else tooMany = middle;
  }
  expect(most).toBeGreaterThan(100_000);
  pair.expectSameDigest();
});

test('scripts keep the default limit of 500 million steps, and the budget of their entry', () => {
  const pair = new Pair();
  pair.apply([['SETBIT', 'bits', String(2 ** 30), '1']]);
  // Each call is priced at 16.8 million steps, and takes no time.
  const script = (calls: number): string[] => [
    'EVAL',
    `redis.call('INCR', 'seen') for i = 1, ${calls} do redis.call('BITCOUNT', 'bits', 0, 0) end`,
    '0',
  ];
  pair.apply([script(30)]);
  expect(pair.now.peek('seen')).toBeUndefined();
  pair.apply(Array.from({ length: 7 }, () => script(29)));
  expect(pair.now.peek('seen')).toBe('5');
  pair.expectSameDigest();
});
