import { expect, test } from 'vitest';
import { FORMAT_MAX } from '../entry-format.ts';
import { Harness } from '../testing/harness.ts';
import { deleteListedCommand as command } from './prefix-deletion.ts';

test('a listed key is deleted although it has changed, but not if it has been created again', () => {
  const harness = new Harness(FORMAT_MAX);
  harness.run('MSET', 'changed', '1', 'recreated', '1', 'missing', '1');
  const listed = ['changed', 'recreated', 'missing'].flatMap((key) => [
    key,
    String(harness.store.databases.at(0).peek(key)!.createVersion),
  ]);
  harness.run('DEL', 'recreated', 'missing');
  harness.run('MSET', 'changed', '2', 'recreated', '2');
  expect(harness.transaction([{ command, args: [command.name, ...listed] }])).toEqual([[1]]);
  expect(harness.run('KEYS', '*')).toEqual(['recreated']);
  expect(harness.follower().size).toBe(1);
});
