import { expect, test } from 'vitest';
import { checkLocks, type Rule } from '../../soak/locks/checker.ts';
import type { LockEvent } from '../../soak/locks/history.ts';

/**
 * Parses events such as `a request` or `a granted 5`, which happen 1 ms apart. Each client makes one attempt,
 * and its lease is the position of its letter in the alphabet. `read a:5 b c` shows holder a and waiters b
 * and c. Reads and writes take 0.5 ms, except that a write may name the time at which it was sent.
 */
function history(limit: number, text: string): LockEvent[] {
  const leaseOf = (client: string): number => client.charCodeAt(0) - 96;
  return text.split(/,\s+/).map((line, at): LockEvent => {
    const [client = '', ...words] = line.split(' ');
    const [type, first, second] = words;
    const attempt = client;
    if (client === 'read') {
      const holders = words
        .filter((word) => word.includes(':'))
        .map((word) => ({ lease: leaseOf(word), token: Number(word.slice(2)) }));
      const waiters = words.slice(holders.length).map(leaseOf);
      return { type: 'state', sentAt: at - 0.5, at, lock: 'x', holders, waiters };
    }
    switch (type) {
      case 'request': {
        const timeout = first !== undefined && { waitsUntil: Number(first) };
        return { type, at, attempt, client, lock: 'x', limit, lease: leaseOf(client), ...timeout };
      }
      case 'granted':
        return { type, at, attempt, token: Number(first) };
      case 'write': {
        const sequence = first === 'rejected' ? null : Number(first);
        return { type, sentAt: Number(second ?? at - 0.5), at, attempt, sequence };
      }
      case 'paused':
        return { type, at, until: Number(first), client };
      default:
        return { type: type as 'queued', at, attempt };
    }
  });
}

const HELD = 'a request, a granted 1';
const QUEUED = `${HELD}, b request, b queued, c request, c queued, a releasing`;
const TAKEN = 'b request, b granted 2';

test.each<[string, number, string, Rule[]]>([
  ['handoffs in order', 1, `${QUEUED}, b granted 2, b releasing, c granted 3`, []],
  ['an abort before the next grant', 1, `${HELD}, a aborted, ${TAKEN}`, []],
  ['two holders of a semaphore', 2, `${HELD}, ${TAKEN}`, []],
  ['replies of a semaphore that overtake each other', 2, `${QUEUED}, c granted 3, b granted 2`, []],
  ['a paused holder that aborts when it resumes', 1, `${HELD}, a paused 5, ${TAKEN}, a aborted`, []],
  ['a killed holder', 1, `${HELD}, a paused Infinity, ${TAKEN}`, []],
  ['a waiter that has given up', 1, `${QUEUED}, b aborted, c granted 2`, []],
  ['a waiter that may have timed out', 1, 'a request 2, a queued, b request, b granted 2', []],
  ['a write whose reply follows the next grant', 1, `${HELD}, a aborted, ${TAKEN}, a write 1 1`, []],
  ['a rejected stale write', 1, `${HELD}, a aborted, ${TAKEN}, a write rejected`, []],

  ['two holders of a mutex', 1, `${HELD}, ${TAKEN}`, ['limit', 'signal']],
  ['three holders of a semaphore', 2, `${HELD}, ${TAKEN}, c request, c granted 3`, ['limit']],
  ['a read with too many holders', 1, 'a request, read a:1 b:2', ['limit']],
  ['a repeated token', 2, 'a request, b request, a granted 1, b granted 1', ['token']],
  ['a lower token', 2, `a request, a granted 3, a releasing, ${TAKEN}`, ['token']],
  ['a lower token that only reads show', 1, 'a request, read a:3, read, read b:2', ['token']],
  ['a retry with another token', 1, `${HELD}, a granted 2`, ['token']],
  ['a waiter that is skipped', 1, `${QUEUED}, c granted 2`, ['order']],
  ['waiters served in reverse', 2, `${QUEUED}, c granted 2, b granted 3`, ['order']],
  [
    'waiters served against the order of a read',
    1,
    `${HELD}, b request, c request, read a:1 c b, a releasing, b granted 2, b releasing, c granted 3`,
    ['order'],
  ],
  ['a write after the next grant', 1, `${HELD}, a aborted, ${TAKEN}, a write 1`, ['guard']],
  ['a write after a release', 2, `${HELD}, a releasing, a released, a write 1`, ['guard']],
  ['a write after a read without its token', 2, `${HELD}, a aborted, read, a write 1`, ['guard']],
  ["a write after the next holder's", 1, `${HELD}, a aborted, ${TAKEN}, b write 1, a write 2 1`, ['guard']],
  ['a lost write', 1, `${HELD}, a write 1, a write 1`, ['guard']],
  ['an abort after a read without the token', 2, `${HELD}, read, a aborted`, ['signal']],
  ['an abort after a rejected write', 2, `${HELD}, a write rejected, a aborted`, ['signal']],
  ['a holder that goes on after its pause', 1, `${HELD}, a paused 4.5, ${TAKEN}, a aborted`, ['signal']],
])('%s', (_title, limit, text, expected) => {
  const { violations } = checkLocks(history(limit, text));
  expect([...new Set(violations.map(({ rule }) => rule))]).toEqual(expected);
});

test('counts the situations that put the rules to the test', () => {
  const text = `${QUEUED}, b granted 2, b write 1, b aborted, c granted 3, b write rejected`;
  expect(checkLocks(history(1, text)).counts).toEqual({
    grants: 3,
    handoffs: 2,
    orderedPairs: 1,
    expiries: 1,
    timelyAborts: 1,
    acceptedWrites: 1,
    rejectedWrites: 1,
  });
});
