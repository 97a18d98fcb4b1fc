import { afterEach, expect, test, vi } from 'vitest';
import { localTimeText, readTime } from './times.ts';

const NOW = Date.parse('2026-03-01T13:30:00Z');

afterEach(() => void vi.unstubAllEnvs());

test.each([
  ['2h', '2026-03-01T11:30:00.000Z'],
  ['1.5d', '2026-02-28T01:30:00.000Z'],
  ['14:02', '2026-03-01T13:02:00.000Z'],
  ['9:02:31.25', '2026-03-01T08:02:31.250Z'],
  ['2026-03-01T14:02:00+01:00', '2026-03-01T13:02:00.000Z'],
  [`${NOW}`, '2026-03-01T13:30:00.000Z'],
])('%s is read as %s in Berlin', (text, time) => {
  vi.stubEnv('TZ', 'Europe/Berlin');
  expect(new Date(readTime('--since', text, NOW)).toISOString()).toBe(time);
});

test.each(['2', '24:00', '14:60', 'yesterday', '2026-03-01', '2026-02-30T10:00Z'])(
  '%s is rejected',
  (text) => {
    expect(() => readTime('--since', text, NOW)).toThrow(`--since: "${text}" is not a time`);
  },
);

test.each([
  ['UTC', '2026-03-01T13:30:00.007Z'],
  ['Asia/Kolkata', '2026-03-01T19:00:00.007+05:30'],
  ['America/St_Johns', '2026-03-01T10:00:00.007-03:30'],
])('a time that is printed in %s is read back', (zone, text) => {
  vi.stubEnv('TZ', zone);
  expect(localTimeText(NOW + 7)).toBe(text);
  expect(readTime('--until', text, NOW)).toBe(NOW + 7);
});

test('a time of day that is yet to come is read as yesterday only within twelve hours', () => {
  vi.stubEnv('TZ', 'UTC');
  expect(() => readTime('--since', '14:02', NOW)).toThrow('--since: 14:02 is in the future');
  expect(readTime('--since', '23:50', Date.parse('2026-03-01T00:10Z'))).toBe(Date.parse('2026-02-28T23:50Z'));
});
