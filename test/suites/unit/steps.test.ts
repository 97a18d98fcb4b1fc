/** The steps of every command that may be slow: see `src/store/base/meter.ts`. */
import { expect, test } from 'vitest';
import { clusterKeyCommands, clusterScanCommands } from '../../../src/store/commands/cluster-keys.ts';
import { rollbackCommand } from '../../../src/store/commands/conditions.ts';
import { FORMAT_MAX, FORMAT_OF } from '../../../src/store/entry-format.ts';
import { estimatedSteps, mayBeSlow } from '../../../src/store/estimate.ts';
import { StateMachine } from '../../../src/store/state-machine.ts';
import { dataCommands, dataSubcommands } from '../../../src/store/table.ts';
import { call, type Harness, Recorder, snapshotOf } from '../../../src/store/testing/harness.ts';
import { callOfSample, filled, SAMPLES, stepsOf } from '../../support/steps/samples.ts';

/** Values of the first size are packed, and those of the second are not. */
const [SMALL, LARGE] = [50, 1000];
const [small, large] = [filled(FORMAT_MAX, SMALL), filled(FORMAT_MAX, LARGE)];

/** Commands with an estimate whose steps do not grow with the size of the samples' keys. */
const CONSTANT: ReadonlySet<string> = new Set([
  // They replace or share whole values.
  ...'copy flushall flushdb swapdb kvorum.lease|revoke kvorum.lease|kill'.split(' '),
  ...'rename renamenx move'.split(' '),
  // They visit a bounded part, or only their arguments.
  ...'randomkey bf.reserve bf.scandump'.split(' '),
  ...'pfadd geopos geohash bf.madd bf.insert bf.mexists'.split(' '),
  ...'config|set acl|setuser acl|deluser'.split(' '),
  // Their time depends on a node's subscribers.
  ...'publish spublish'.split(' '),
  // Like EVAL.
  ...'evalsha evalsha_ro fcall fcall_ro'.split(' '),
]);
/** Their values have a fixed size. */
const SKETCHES = /^PF/;
/** Reads that use the node's own random numbers, or its record of compiled scripts. */
const NODE_LOCAL = /^(?:.RAND|EVAL_RO)/;

test('every command that may be slow has a sample', () => {
  const sampled = new Set(SAMPLES.map((sample) => callOfSample(sample, small, SMALL).command.name));
  const missing = [
    ...dataCommands.values(),
    ...dataSubcommands.values(),
    ...clusterKeyCommands,
    ...clusterScanCommands,
  ]
    .filter((command) => mayBeSlow({ command, args: [] }))
    .map(({ name }) => name)
    .filter((name) => !sampled.has(name) && !CONSTANT.has(name) && !/^(?:script|function)\|/.test(name));
  expect(missing).toEqual([]);
});

test.each(SAMPLES)('%s is charged for what it visits, and has an estimate', (sample) => {
  const steps = (harness: Harness, size: number): number => {
    const recorder = new Recorder();
    const result = stepsOf(harness.store, callOfSample(sample, harness, size), recorder);
    expect(recorder.replies.flat().filter((reply) => reply instanceof Error)).toEqual([]);
    return result;
  };
  // Each additional element costs at least five steps.
  expect(steps(large, LARGE) - steps(small, SMALL)).toBeGreaterThanOrEqual(
    SKETCHES.test(sample) ? 0 : 5 * (LARGE - SMALL),
  );
  const { command, args } = callOfSample(sample, large, LARGE);
  if (command.name !== 'ltrim')
    expect(estimatedSteps(command, args, large.store.databases.at(0))).toBeGreaterThan(0);
});

test.each([
  [SMALL, small],
  [LARGE, large],
])('values of %i elements cost the same however a node stores them', (size, harness) => {
  const onHeap = new StateMachine({ kind: 'heap', timed: false });
  const decoder = onHeap.beginRestore();
  for (const block of snapshotOf(harness.store)) decoder.push(block);
  decoder.finish();
  // An open snapshot makes the store copy what it changes.
  onHeap.startSnapshot();
  const stepsIn = (store: StateMachine): string[] =>
    SAMPLES.filter((sample) => !NODE_LOCAL.test(sample)).map(
      (sample) => `${sample}: ${stepsOf(store, callOfSample(sample, harness, size))}`,
    );
  expect(stepsIn(onHeap)).toEqual(stepsIn(harness.store));
});

test('no call costs a script more than four times as much as in log format 8', () => {
  const older = filled(FORMAT_OF.budgets, LARGE);
  const script = 'redis.pcall(unpack(ARGV)) return math.floor(1e9 * os.clock())';
  const rollback = { command: rollbackCommand, args: [rollbackCommand.name, 'always'] };
  const tooCostly = SAMPLES.filter((sample) => {
    const [before = 0, now = 0] = [older, large].map((harness) => {
      const { args } = callOfSample(sample, harness, LARGE);
      return (harness.transaction([call('EVAL', script, '0', ...args), rollback]) as number[])[0];
    });
    return !(now > 0 && now <= 4 * before);
  });
  expect(tooCostly).toEqual([]);
});
