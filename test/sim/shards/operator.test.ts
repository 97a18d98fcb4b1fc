/** Tests administrative operations on shards. All times are virtual. */
import { describe, expect, test } from 'vitest';
import { Operator } from '../../../src/server/shards/admin/operator.ts';
import { HIGH, runSharded, type Story } from './scripted.ts';

const operatorOf = (story: Story): Operator => new Operator(story.node('main').shards);

test('a rebalance plan weighs packed collections as the memory limit does', () =>
  runSharded(2, async (story) => {
    const members = Array.from({ length: 100 }, (_, at) => String(at));
    await story.send('s2', ['sadd', `${HIGH}set`, ...members]);
    const { bytes } = story.group('s2').witness.databases.at(0);
    expect(await operatorOf(story).plan(['s2'])).toMatchObject([{ bytes }]);
  }));

describe('a cancellation while the target is down', () => {
  /** Queues a slow migration from `s2` to `s3`, and behind it one from each shard. Then stops `s3`. */
  async function queueAndStop(story: Story): Promise<() => Promise<void>> {
    await story.send('s2', ['set', `${HIGH}key`, 'x'.repeat(600_000)]);
    const moves = [15_495, 9000, 0].map((slot) => ({ slots: [[slot, slot] as const], to: 's3' }));
    await operatorOf(story).move(moves, { bytesPerSecond: 16_384 });
    await story.sleep(100);
    return story.stop('s3', 5000);
  }

  async function outcomes(story: Story): Promise<string[]> {
    const { shard } = story.group('s3').witness;
    while (shard.state!.arrivals.length > 0) await story.sleep(50);
    return shard.state!.history.map(({ outcome }) => outcome);
  }

  test('holds for its queued migrations, but not for later ones', () =>
    runSharded(3, async (story) => {
      const restarted = await queueAndStop(story);
      const cancellation = await operatorOf(story).cancel(() => true);
      await restarted();
      expect(await outcomes(story)).toEqual(['cancelled', 'cancelled', 'cancelled']);
      expect(cancellation).toEqual({ cancelled: 1, unconfirmed: [] });
      await story.move([[0, 0]], 's3');
      expect(story.group('s3').witness.shard.slots).toEqual([[0, 0]]);
    }));

  test('spares the migrations that it does not select', () =>
    runSharded(3, async (story) => {
      const restarted = await queueAndStop(story);
      await operatorOf(story).cancel(({ from }) => from === 's2');
      await restarted();
      expect(await outcomes(story)).toEqual(['cancelled', 'cancelled', 'done']);
    }));

  test('is unconfirmed if a source is down too', () =>
    runSharded(3, async (story) => {
      await queueAndStop(story);
      story.stop('s2', 5000);
      expect(await operatorOf(story).cancel(() => true)).toEqual({ cancelled: 0, unconfirmed: ['s2', 's3'] });
    }));
});
