import { expect, test } from 'vitest';
import { isSecret } from './secrets.ts';

/** In these requests, the secrets are the arguments that consist of an S and a digit. */
test.each([
  'AUTH S1',
  'auth S1 S2',
  'HELLO 3 AUTH S1 S2 SETNAME x',
  'HELLO AUTH S1 S2',
  'HELLO 3 SETNAME x',
  'ACL SETUSER S1 S2 S3',
  'ACL DELUSER bob',
  'CONFIG SET requirepass S1',
  'config set masterauth S1 maxmemory 1gb MasterUser S2',
  'CONFIG SET tls-key-file-pass S1 tls-client-key-file-pass S2',
  'CONFIG SET requirepas S1',
  // One argument too many, or too few.
  'CONFIG SET maxmemory S1 S2',
  'CONFIG SET maxmemory 1gb appendonly yes',
  'CONFIG GET requirepass',
  'MIGRATE host 6379 key 0 10 COPY AUTH S1 KEYS a',
  'MIGRATE host 6379 key 0 10 AUTH2 S1 S2 KEYS a',
  'SET a v',
])('marks only the passwords, if any, as secret in %s', (line) => {
  const args = line.split(' ');
  expect(args.filter((_arg, at) => isSecret(args, at))).toEqual(args.filter((arg) => /^S\d$/.test(arg)));
});

test('hides the password even when it follows a client name of "auth"', () => {
  const args = ['HELLO', '3', 'SETNAME', 'auth', 'AUTH', 'user', 'password'];
  expect([5, 6].map((at) => isSecret(args, at))).toEqual([true, true]);
});
