import { describe, expect, test } from 'vitest';
import { callOfCondition } from '../../store/commands/conditions.ts';
import { FORMAT_MAX, FORMAT_OF } from '../../store/entry-format.ts';
import { onBehalf } from '../../store/table.ts';
import { call, Harness, Recorder } from '../../store/testing/harness.ts';
import { catalogue } from '../commands/table.ts';
import { callsOf, type Client, type Request } from '../engine/request.ts';
import { FakeEngine } from '../testing/engine.ts';
import { permittedTo } from './permission.ts';
import { Users } from './users.ts';

test('a transaction does not run at all when the permission for a condition is revoked in flight', () => {
  const [engine, users, reply] = [new FakeEngine(), new Users(null, catalogue), new Recorder()];
  users.attach(engine);
  const { command, args } = call(
    ...(users.prepare(['ACL', 'SETUSER', 'ann', 'on', '+@all', '~own']) as string[]),
  );
  engine.store.beginEntry(1, 1);
  engine.store.execute(command, args, reply);
  const calls = [
    callOfCondition({ key: 'lock', of: 'version', comparison: '=', operands: ['0'] }),
    call('SET', 'own', 'v'),
  ];
  const asked = { kind: 'transaction', client: {} as Client, calls, watches: [], once: null } as const;
  const request = permittedTo(users.get('ann'), asked, { noteDenial() {} });
  if (request.kind === 'text') request.write(reply);
  expect(reply.replies.map(String)).toEqual(['OK', expect.stringContaining('NOPERM')]);
});

/** Returns the arguments of each call as it would be logged for a user with these rules, or the error. */
function logged(rules: string, ...lines: string[]): unknown {
  const [engine, users, reply] = [new FakeEngine(), new Users(null, catalogue), new Recorder()];
  users.attach(engine);
  engine.store.beginEntry(1, 1, FORMAT_MAX);
  const setUser = call(...(users.prepare(`ACL SETUSER ann on ${rules}`.split(' ')) as string[]));
  engine.store.execute(setUser.command, setUser.args, new Recorder());
  const calls = lines.map((line) => call(...line.split(' ')));
  const shared = { client: {} as Client, once: null };
  const asked: Request =
    calls.length === 1
      ? { ...shared, kind: 'command', ...calls[0]! }
      : { ...shared, kind: 'transaction', calls, watches: [] };
  const request = permittedTo(users.get('ann'), asked, { noteDenial() {} });
  if (request.kind !== 'text') return callsOf(request).map(({ args }) => args.join(' '));
  request.write(reply);
  return String(reply.replies[0]);
}

test.each(['+@all ~* &*', '+@all ~k'])('a lease is always named on behalf of the sender: %s', (rules) => {
  expect(logged(rules, 'KVORUM.LEASE GRANT 500')).toEqual(['KVORUM.LEASE GRANT 500@ann']);
  expect(logged(rules, 'KVORUM.LOCK k 7@bob')).toEqual(['KVORUM.LOCK k 7@ann']);
  expect(logged(rules, 'SET k v', 'SET k v LEASE 7')).toEqual(['SET k v', 'SET k v LEASE 7@ann']);
  expect(logged(rules, 'SET k v', 'KVORUM.UNLOCK k 7')).toEqual(['SET k v', 'KVORUM.UNLOCK k 7@ann']);
});

test('a transaction does not run without its guard when the guard is denied', () => {
  expect(logged('+@all ~k', 'KVORUM.GUARD lock 5', 'SET k v')).toContain('NOPERM');
});

test('the right to read and write does not cover the leases of other users', () => {
  for (const line of ['KVORUM.LEASE KILL 7', 'KVORUM.LEASE LIST', 'KVORUM.ADVANCE 7'])
    expect(logged('+@read +@write ~*', line)).toContain('NOPERM');
});

test.each([
  'KVORUM.TRANSFER START IMPORT peer identity copier',
  'KVORUM.TRANSFER BATCH copier 1 0',
  'KVORUM.TRANSFER CUTOVER BEGIN name',
  'KVORUM.TRANSFER ABANDON IMPORT',
  'KVORUM.TRANSFER CHANGES 0',
])('%s needs access to all databases', (line) => {
  expect(logged('+@all ~* db=0', line)).toContain('NOPERM No permissions to access database');
  expect(logged('+@all ~*', line)).toEqual([expect.stringContaining(line)]);
});

describe.each(['HTTL', 'HPTTL', 'HEXPIRETIME', 'HPEXPIRETIME'])('%s needs the read permission', (name) => {
  const line = `${name} k FIELDS 1 f`;

  test('as a command', () => {
    expect(logged('+@all %W~k', line)).toContain('NOPERM');
    expect(logged('+@all %R~k', line)).toEqual([line]);
  });

  test('in a script, from log format 10 on', () => {
    const replies = [FORMAT_OF.fieldTtlPermissions - 1, FORMAT_MAX].map((format) => {
      const harness = new Harness(format);
      harness.run('ACL', 'SETUSER', 'ann', 'on', '+@all', '%W~k');
      const script = ['EVAL', 'return redis.call(unpack(ARGV))', '0', ...line.split(' ')];
      const command = onBehalf.writing;
      return String(harness.write({ command, args: [command.name, 'ann', ...script] }));
    });
    expect(replies).toEqual(['-2', expect.stringContaining('No permissions to access a key')]);
  });
});
