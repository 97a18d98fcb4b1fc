import { beforeEach, expect, test } from 'vitest';
import {
  ADDRESSES_MAX,
  UNDELAYED_FAILURES,
  DELAY_MS_MAX,
  FORGOTTEN_MS,
  DenialLogger,
} from './denial-logger.ts';
import { ManualClock } from '../testing/clock.ts';
import { LOG_EVERY_MS } from '../logging/log-throttle.ts';

let clock: ManualClock;
let denialLogger: DenialLogger;
let lines: string[];

beforeEach(() => {
  clock = new ManualClock();
  denialLogger = new DenialLogger(clock);
  lines = [];
  denialLogger.logTo({ warn: (_fields, text) => void lines.push(text) });
});

const wrong = (address: string): number => denialLogger.wrongPassword(address, 'a wrong password');

test('replies to wrong passwords from one address are delayed increasingly, until the address is forgotten', () => {
  const delays = Array.from({ length: 100 }, () => wrong('one'));
  expect(delays.slice(0, UNDELAYED_FAILURES).every((delay) => delay === 0)).toBe(true);
  expect(delays[UNDELAYED_FAILURES]).toBeGreaterThan(0);
  expect(delays.at(-1)).toBe(DELAY_MS_MAX);
  expect(wrong('two')).toBe(0);
  clock.pass(FORGOTTEN_MS);
  expect(wrong('one')).toBe(DELAY_MS_MAX);
  clock.pass(FORGOTTEN_MS + 1);
  expect(wrong('one')).toBe(0);
});

test('a bounded number of addresses is remembered', () => {
  for (let at = 0; at <= UNDELAYED_FAILURES; at += 1) wrong('first');
  for (let at = 1; at < ADDRESSES_MAX; at += 1) wrong(`${at}`);
  expect(wrong('first')).toBeGreaterThan(0);
  for (let at = 0; at < ADDRESSES_MAX; at += 1) wrong(`${at}`);
  expect(wrong('first')).toBe(0);
});

test('logs the first denial immediately, then periodic lines with a count', () => {
  denialLogger.note('one', 'first');
  denialLogger.note('one', 'second');
  denialLogger.note('two', 'third');
  expect(lines).toEqual(['refused: first']);
  clock.pass(LOG_EVERY_MS);
  expect(lines).toEqual(['refused: first', 'refused: third; 2 denials since the last such line']);
  clock.pass(LOG_EVERY_MS);
  denialLogger.note('one', 'fourth');
  expect(lines.slice(2)).toEqual(['refused: fourth']);
});
