import { expect, test, vi } from 'vitest';
import { formatRecord } from '../trace.ts';
import { NodeCoverage, type NodeScenario } from './coverage.ts';
import { type NodeRunResult, runNodes } from './run.ts';
import { NodeWorld } from './world.ts';

const SEEDS = Array.from({ length: 40 }, (_, at) => at + 1);
/** Further seeds run only until every event has occurred. Any change of timing moves the less common ones. */
const SEEDS_MAX = 150;
const STEPS = 6000;
/** Events that are too rare for so few seeds. They have their own tests. */
const RARE: readonly NodeScenario[] = [
  'corruption found while running',
  'snapshot chunks corrupted',
  'starts with a recovering log',
];

function runSeed(seed: number): Promise<NodeRunResult> {
  return runNodes({ seed, steps: STEPS, watch: null });
}

/** Describes a failure with everything needed to understand and replay it. */
function story(seed: number, { failure, records }: NodeRunResult): string {
  const again = `npm run sim -- --world node --seed ${seed} --steps ${STEPS}`;
  return failure === null ? '' : [...records.map(formatRecord), failure.message, again].join('\n');
}

const firstRuns = new Map<number, Pick<NodeRunResult, 'coverage' | 'hash'>>();

async function firstRun(seed: number): Promise<Pick<NodeRunResult, 'coverage' | 'hash'>> {
  return firstRuns.get(seed) ?? runSeed(seed);
}

test.each(SEEDS)('seed %i violates no invariant', async (seed) => {
  const result = await runSeed(seed);
  firstRuns.set(seed, { coverage: result.coverage, hash: result.hash });
  expect(story(seed, result)).toBe('');
});

test('the seeds together trigger every event that has a coverage counter, except the rare ones', async () => {
  const total = new NodeCoverage();
  const missing = (): NodeScenario[] => total.missing().filter((scenario) => !RARE.includes(scenario));
  for (let seed = 1; missing().length > 0 && seed <= SEEDS_MAX; seed++)
    total.add((await firstRun(seed)).coverage);
  expect(missing()).toEqual([]);
});

test('the same seed produces the same run', async () => {
  for (const seed of [1, 2, 3, 4, 5]) expect((await runSeed(seed)).hash).toBe((await firstRun(seed)).hash);
  expect((await firstRun(1)).hash).not.toBe((await firstRun(2)).hash);
});

test('draining pending promises after every action does not change a run', async () => {
  const lazy = await Promise.all([11, 12, 13].map(firstRun));
  const next = Object.getOwnPropertyDescriptor(NodeWorld.prototype, 'next');
  const original: (this: NodeWorld) => Promise<void> = next?.value;
  vi.spyOn(NodeWorld.prototype, 'next').mockImplementation(async function patient(this: NodeWorld) {
    this.disturb();
    await original.call(this);
    await this.settle();
    await this.settle();
  });
  for (const [at, seed] of [11, 12, 13].entries()) expect((await runSeed(seed)).hash).toBe(lazy[at]?.hash);
  vi.restoreAllMocks();
});
