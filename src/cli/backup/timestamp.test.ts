import { expect, test } from 'vitest';
import { logText } from '../../server/logging/log-text.ts';
import { readTimestamp } from './timestamp.ts';

test.each(['2026-03-01T14:30:00Z', '2026-03-01 15:30+01:00', '2026-03-01 09:30:00.000123 -0500'])(
  'parses %s',
  (text) => {
    expect(readTimestamp(text)).toBe(Date.UTC(2026, 2, 1, 14, 30));
  },
);

test.each(['', '5', 'yesterday', '2026-03-01T14:30:00', '2026-02-30T14:30:00Z', '2026-03-01T25:00Z'])(
  'rejects %j',
  (text) => {
    expect(() => readTimestamp(text)).toThrow('is not a time with a time zone');
  },
);

test('the time of a log line is accepted in both of its formats', () => {
  const time = Date.UTC(2026, 2, 1, 14, 30, 0, 123);
  const [inText = ''] = /\d{4}-\S+ [\d:.]+/.exec(logText({ level: 30, time })) ?? [];
  expect([`${time}`, inText].map(readTimestamp)).toEqual([time, time]);
});
