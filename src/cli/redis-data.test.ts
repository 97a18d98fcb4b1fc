import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { readConfigFile } from '../server/config/file.ts';
import { redisDataWarnings } from './redis-data.ts';

test('a new node without a dir line warns of the data that Redis would load', () => {
  const folder = mkdtempSync(join(tmpdir(), 'kvorum-'));
  const cwd = vi.spyOn(process, 'cwd').mockReturnValue(folder);
  onTestFinished(() => {
    cwd.mockRestore();
    rmSync(folder, { recursive: true });
  });
  const [path, data] = [join(folder, 'redis.conf'), join(folder, 'data')];
  const warningFor = (lines: string): string => {
    writeFileSync(path, lines);
    return [...redisDataWarnings(data, readConfigFile(path))].join();
  };
  expect(warningFor('')).toBe('');
  writeFileSync(join(folder, 'dump.rdb'), '');
  mkdirSync(join(folder, 'appendonlydir'));
  expect(warningFor('')).toMatch(/kvorum import .*dump.rdb$/);
  expect(warningFor('appendonly yes')).toMatch(/kvorum import .*appendonlydir$/);
  expect(warningFor('dir data')).toBe('');
  mkdirSync(data);
  writeFileSync(join(data, 'identity'), '');
  expect(warningFor('')).toBe('');
});
