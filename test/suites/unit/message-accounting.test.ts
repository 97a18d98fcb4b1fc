import { expect, test } from 'vitest';
import { accountMessages, type Stop } from '../../soak/applications/crowd/message-accounting.ts';

/** `a` and `b` go through n1, and `c` through n2. The subscriber is at n1. */
function account(received: string, wasDisconnected: boolean, stop: Stop | null = null, subscribedAt = 0) {
  const messages = ['a', 'b', 'c'].map((text, at) => {
    const sentAt = 10 * (at + 1);
    return { text, node: text === 'c' ? 'n2' : 'n1', sentAt, acknowledgedAt: sentAt + 1 };
  });
  const subscription = { node: 'n1', subscribedAt, received: new Set(received), wasDisconnected };
  return accountMessages({ messages, subscribers: [[subscription]] }, stop);
}

const UNNOTICED = ['a subscriber at n1 has missed 1 messages while it was connected'];

test('a subscriber that stays connected must get every message after its subscription', () => {
  expect(account('ab', false).violations).toEqual(UNNOTICED);
  expect(account('bc', false, null, 15)).toEqual({ messages: 3, missed: 1, violations: [] });
});

test('a disconnect excuses only the messages after the last one that has arrived', () => {
  expect(account('a', true)).toEqual({ messages: 3, missed: 2, violations: [] });
  expect(account('ac', true).violations).toEqual(UNNOTICED);
});

test('a planned stop excuses no message that the same node has acknowledged', () => {
  const stop = { node: 'n1', endedAt: 100 };
  expect(account('ab', true, stop).violations).toEqual([]);
  expect(account('a', true, stop).violations).toEqual([
    'n1 has stopped without delivering 1 messages that it has acknowledged',
  ]);
});
