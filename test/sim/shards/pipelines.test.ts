/** Tests that a proxy combines a pipeline across shards without changing its meaning. Times are virtual. */
import { expect, test } from 'vitest';
import { command } from './caller.ts';
import { HIGH, LOW, runSharded, type Story } from './scripted.ts';

const range = (count: number): number[] => Array.from({ length: count }, (_, at) => at);
/** Commands that alternate between the two shards. */
const alternating = (count: number, text: (key: string, at: number) => string): string[] =>
  range(count).map((at) => text(`${at % 2 === 0 ? HIGH : LOW}k${at}`, at));
const entries = ({ world }: Story): number =>
  world.groups.reduce((sum, { witness }) => sum + witness.appliedIndex, 0);
const statisticsOf = (story: Story, shard = 'main') => story.node(shard).shards.transactions.statistics;

test('600 writes that alternate between shards take a few log entries', () =>
  runSharded(2, async (story) => {
    const before = entries(story);
    const writes = alternating(600, (key, at) => `incrby ${key} ${at}`);
    expect(await story.send('main', ...writes)).toEqual(range(600));
    expect(entries(story) - before).toBeLessThan(30);
    expect(statisticsOf(story).committed).toBe(3);
    const reads = alternating(600, (key) => `get ${key}`);
    expect(await story.send('s2', ...reads)).toEqual(range(600).map(String));
  }));

test('commands that may be slow are not combined', () =>
  runSharded(2, async (story) => {
    const writes = alternating(8, (key) => `lrem ${key} 0 x`);
    expect(await story.send('main', ...writes)).toEqual(range(8).map(() => 0));
    expect(statisticsOf(story).committed).toBe(0);
  }));

test('each command sees the earlier ones, and gets its own error and database', () =>
  runSharded(2, async (story) => {
    const replies = await story.send(
      'main',
      `set ${HIGH}a 1`,
      `set ${LOW}b x`,
      `incr ${HIGH}a`,
      `incr ${LOW}b`,
      command(['incr', `${HIGH}a`], 3),
      `append ${LOW}b y`,
      `get ${HIGH}a`,
    );
    expect(replies).toEqual(['OK', 'OK', 2, expect.stringMatching(/^-ERR.*not an integer/), 1, 2, '2']);
    expect(statisticsOf(story).committed).toBe(1);
  }));

test('no client sees a later write of a pipeline and then misses an earlier one', () =>
  runSharded(2, async (story) => {
    const state = { isWriting: true };
    const write = async (): Promise<void> => {
      for (const _ of range(30))
        await story.send('main', ...range(4).flatMap(() => [`incr ${HIGH}first`, `incr ${LOW}second`]));
      state.isWriting = false;
    };
    const read = async (shard: string): Promise<void> => {
      while (state.isWriting) {
        const [second, first] = await story.send(shard, `get ${LOW}second`, `get ${HIGH}first`);
        expect(Number(first)).toBeGreaterThanOrEqual(Number(second));
      }
    };
    await Promise.all([write(), read('main'), read('s2')]);
    expect(statisticsOf(story).committed).toBe(30);
  }));

test('pipelines that conflict run shard by shard, and each write is applied once', () =>
  runSharded(2, async (story) => {
    const writes = alternating(20, (key) => `incr ${key}`);
    await Promise.all(['main', 's2', 'main', 's2'].map((shard) => story.send(shard, ...writes)));
    expect(statisticsOf(story).aborted.conflict + statisticsOf(story, 's2').aborted.conflict).not.toBe(0);
    expect(await story.send('main', ...writes)).toEqual(range(20).map(() => 5));
  }));

test('the pipelines of one proxy do not conflict with each other', () =>
  runSharded(2, async (story) => {
    const writes = alternating(6, (key) => `incr ${key}`);
    await Promise.all(range(8).map(() => story.send('main', ...writes)));
    expect(statisticsOf(story).aborted.conflict).toBe(0);
  }));

test('if the coordinator stops responding after the prepare, every command gets UNKNOWN', () =>
  runSharded(3, async (story) => {
    const replies = story.send('s3', ...alternating(6, (key) => `incr ${key}`), `get ${LOW}other`);
    const { transactions } = story.group('s2').witness.shard;
    while (transactions.decisions.size === 0) await story.sleep(0.01);
    story.world.network.silent.add(story.group('s2'));
    story.stop('s2', 20_000);
    expect(await replies).toEqual(range(7).map(() => expect.stringMatching(/^-UNKNOWN/)));
  }));
