/** Tests administrative operations on shards. All times are virtual. */
import { expect, test } from 'vitest';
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
