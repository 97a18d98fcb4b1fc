import { expect, test } from 'vitest';
import { call } from '../../store/testing/harness.ts';
import { COUNTS_BYTES_MAX, MATCHED_BYTES_MAX, ScriptReceivers } from './script-receivers.ts';
import { noNames, type Space, Subscriptions } from './subscriptions.ts';

function subscribed(names: Partial<Record<Space, string[]>>): Subscriptions {
  const subscriptions = new Subscriptions();
  const client = { subscribed: noNames<never>(), subscriptionCount: 0, subscriptionBytes: 0, push() {} };
  for (const [space, list] of Object.entries(names))
    for (const name of list) subscriptions.subscribe(client, space as Space, name);
  return subscriptions;
}

function countsFor(counter: ScriptReceivers, ...args: string[]) {
  counter.add(call(...args));
  return Object.fromEntries(counter.take() ?? []);
}

const numbers = (length: number): string[] => Array.from({ length }, (_, at) => String(at));

test('counts the subscribers of the keys and arguments of scripts that can publish', () => {
  const counter = new ScriptReceivers(
    subscribed({ channels: ['news', 'f', '1'], shards: ['part'] }),
    subscribed({ channels: ['news'], patterns: ['n*s'] }),
  );
  const rest = ['f', '1', 'news', 'part', 'other'];
  const counts = { news: { plain: 3, sharded: 0 }, part: { plain: 0, sharded: 1 } };
  expect(countsFor(counter, 'FCALL', ...rest)).toEqual(counts);
  expect(countsFor(counter, 'kvorum.as', 'user', 'EVAL', ...rest)).toEqual(counts);
  for (const name of ['EVAL_RO', 'RPUSH']) expect(countsFor(counter, name, ...rest)).toEqual({});
});

test('bounds the bytes of an entry, and keeps room for channels beside a pattern that matches everything', () => {
  const names = numbers(10_000).map((name) => name.padEnd(MATCHED_BYTES_MAX));
  const broad = new ScriptReceivers(subscribed({ patterns: ['*'] }), subscribed({ channels: ['news'] }));
  expect(countsFor(broad, 'EVAL', '', '0', ...names, 'news')['news']?.plain).toBe(1);
  expect(countsFor(broad, 'EVAL', '', '0', 'x'.repeat(MATCHED_BYTES_MAX + 1))).toEqual({});
  const exact = new ScriptReceivers(subscribed({ channels: names }), subscribed({}));
  const counted = Object.keys(countsFor(exact, 'EVAL', '', '0', ...names));
  expect(counted.join('').length).toBeLessThan(COUNTS_BYTES_MAX);
});

test('bounds the matching of patterns for each entry', () => {
  const patterns = [...numbers(1000).map((name) => `*x${name}`), 'n*'];
  const counter = new ScriptReceivers(subscribed({ patterns, channels: ['news'] }), subscribed({}));
  expect(countsFor(counter, 'EVAL', '', '0', ...numbers(300), 'news')['news']?.plain).toBe(1);
  expect(countsFor(counter, 'EVAL', '', '0', 'news')['news']?.plain).toBe(2);
});
