import { expect, test } from 'vitest';
import { FORMAT_MAX } from './entry-format.ts';
import { Harness } from './testing/harness.ts';

test('the default step limit lets a script delete 100,000 keys by pattern', () => {
  const harness = new Harness(FORMAT_MAX);
  const keys = Array.from({ length: 100_000 }, (_, at) => `session:${String(at).padStart(32, '0')}`);
  harness.runLong(['MSET', ...keys.flatMap((key) => [key, 'x'])]);
  const script = `local keys = redis.call('KEYS', ARGV[1])
    for _, key in ipairs(keys) do redis.call('DEL', key) end
    return #keys`;
  expect(harness.run('EVAL', script, '0', 'session:*')).toBe(100_000);
  expect(harness.store.size).toBe(0);
});
