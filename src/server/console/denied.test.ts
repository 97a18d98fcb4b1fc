import { expect, test } from 'vitest';
import { FORMAT_MAX } from '../../store/entry-format.ts';
import { call, Recorder } from '../../store/testing/harness.ts';
import { type User, Users } from '../access/users.ts';
import { catalogue } from '../commands/table.ts';
import { FakeEngine } from '../testing/engine.ts';
import { deniedEverywhere, deniedOnKey } from './denied.ts';
import { OFFERED_COMMANDS } from './views.ts';

function userWith(rules: string): User {
  const [engine, users] = [new FakeEngine(), new Users(null, catalogue)];
  users.attach(engine);
  engine.store.beginEntry(1, 1, FORMAT_MAX);
  const { command, args } = call(...(users.prepare(`ACL SETUSER ann on ${rules}`.split(' ')) as string[]));
  engine.store.execute(command, args, new Recorder());
  return users.get('ann')!;
}

test('a user without rules is denied every command that the console offers', () => {
  expect(deniedEverywhere(userWith('-@all'))).toEqual(OFFERED_COMMANDS);
});

test.each([
  ['~* +@read', true],
  ['%R~* +@all', true],
  ['%R~* ~ann:* +@all', false],
  ['~[ab]:* +@all', false],
])('whether a user with %s may delete no key at all is %s', (rules, isDenied) => {
  expect(deniedEverywhere(userWith(rules)).includes('del')).toBe(isDenied);
});

test('the commands on a key follow the patterns of the user', () => {
  const user = userWith('%R~* ~ann:* &* +@all');
  expect(deniedOnKey(user, 'ann:1', 0)).toEqual([]);
  expect(deniedOnKey(user, 'bob:1', 0)).toEqual(expect.arrayContaining(['set', 'hsetex', 'del', 'json.set']));
  expect(deniedOnKey(user, 'bob:1', 0)).not.toContain('hpttl');
});
