import { expect, test } from 'vitest';
import { NOTIFY_SETTING } from '../../store/replicated/settings.ts';
import { Harness } from '../../store/testing/harness.ts';
import { Users } from '../access/users.ts';
import { catalogue } from '../commands/table.ts';
import { Declarations } from './declarations.ts';

test('keyspace events that an application has enabled differ only from a file that sets them', () => {
  const harness = new Harness();
  harness.run('CONFIG', 'SET', NOTIFY_SETTING, 'Egx');
  const changesFor = (...values: string[]): unknown[] => {
    const settings = new Map(values.map((value) => [NOTIFY_SETTING, { location: '', value }]));
    return new Declarations({ settings, users: new Map() }, null, catalogue)
      .differences(harness.store, new Users(null, catalogue))
      .map(({ args }) => args);
  };
  expect(changesFor()).toEqual([]);
  expect(changesFor('')).toEqual([['CONFIG', 'SET', NOTIFY_SETTING, '']]);
});
