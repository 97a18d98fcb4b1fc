/** Checks how the permissions test evaluates replies. The test with nodes is in `test/soak/permissions`. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { type Account, type Action, History, type Rules, type Span } from '../../soak/permissions/rules.ts';

const DEED: Action = { command: 'get', name: 'a:key' };
const ANN = { user: 'ann', password: 'first' };
const ACCOUNT: Account = { password: 'first', enabled: true, prefixes: ['a'], commands: ['get'] };
const BEFORE: Rules = new Map([['ann', ACCOUNT]]);

/** Returns a point in time that differs from every other one. */
async function moment(): Promise<Span> {
  await sleep(2);
  const now = performance.now();
  await sleep(2);
  return { from: now, to: now };
}

test.each<[string, Rules]>([
  ['access to its key was revoked', new Map([['ann', { ...ACCOUNT, prefixes: ['b'] }]])],
  ['its command was revoked', new Map([['ann', { ...ACCOUNT, commands: ['set'] }]])],
  ['the user was deleted', new Map()],
])('the ACL checker forbids a request to succeed after it was acknowledged that %s', async (_, after) => {
  const history = new History(BEFORE);
  const login = await moment();
  const acknowledged = history.change(after);
  const during = await moment();
  acknowledged();
  const late = await moment();

  expect(history.allows(DEED, ANN, login, during)).toBe(true);
  expect(history.allows(DEED, ANN, login, { from: during.from, to: late.to })).toBe(true);
  expect(history.allows(DEED, ANN, login, late)).toBe(false);
});

test('the old password stays valid for earlier logins after a change, but not for later ones', async () => {
  const history = new History(BEFORE);
  const early = await moment();
  history.change(new Map([['ann', { ...ACCOUNT, password: 'second' }]]))();
  const late = await moment();

  expect(history.allows(DEED, ANN, early, late)).toBe(true);
  expect(history.allows(DEED, ANN, late, late)).toBe(false);
});

test('a user who was deleted and recreated must log in again', async () => {
  const history = new History(BEFORE);
  const early = await moment();
  history.change(new Map())();
  history.change(BEFORE)();
  const late = await moment();

  expect(history.allows(DEED, ANN, early, late)).toBe(false);
  expect(history.allows(DEED, ANN, late, late)).toBe(true);
});

test('a connection without AUTH becomes `default` once that user needs no password, and stays logged in', async () => {
  const anonymous = { user: 'default', password: null };
  const history = new History(new Map([['default', ACCOUNT]]));
  const closed = await moment();
  history.change(new Map([['default', { ...ACCOUNT, password: null }]]))();
  const open = await moment();
  history.change(new Map([['default', ACCOUNT]]))();
  const late = await moment();

  expect(history.allows(DEED, anonymous, closed, open)).toBe(true);
  expect(history.allows(DEED, anonymous, open, late)).toBe(true);
  expect(history.allows(DEED, anonymous, closed, late)).toBe(false);
});
