import { spawnSync } from 'node:child_process';
import { resolve } from 'node:path';
import { expect, test } from 'vitest';
import { heapFlags, memoryFor, memoryOfMachine } from './process-memory.ts';

const MIB = 2 ** 20;
const GIB = 2 ** 30;

test.each([
  [128 * MIB, 84, 4],
  [256 * MIB, 168, 8],
  [GIB, 720, 16],
  [4 * GIB, 3024, 16],
  [64 * GIB, 49_104, 16],
])('%i bytes: three quarters for the heap, new objects included', (memory, oldSpace, semiSpace) => {
  expect(heapFlags(memory)).toEqual([
    `--max-old-space-size=${oldSpace}`,
    `--max-semi-space-size=${semiSpace}`,
  ]);
  expect(oldSpace + 3 * semiSpace).toBe((memory / MIB) * 0.75);
});

test.each([70 * MIB, 100 * MIB, 1000 * MIB, 20 * GIB])('memory for a heap of %i bytes', (heap) => {
  const oldSpace = (memory: number): number => Number(/\d+/.exec(heapFlags(memory)[0]!)) * MIB;
  const memory = memoryFor(heap);
  expect(oldSpace(memory)).toBeGreaterThanOrEqual(heap);
  expect(oldSpace(memory - 64 * MIB)).toBeLessThan(heap);
});

test('without a container half of the machine, never more than there is', () => {
  expect(memoryOfMachine()).toBeGreaterThan(0);
  expect(memoryOfMachine()).toBeLessThanOrEqual(process.constrainedMemory() || Infinity);
});

test('two sizes of the heap are refused', () => {
  const main = resolve(import.meta.dirname, '../cli/main.ts');
  const { status, stderr } = spawnSync(process.execPath, [main, 'serve', '--memory', '1gb'], {
    env: { ...process.env, NODE_OPTIONS: '--max_old_space_size=300' },
    encoding: 'utf8',
  });
  expect(status).toBe(1);
  expect(stderr).toBe(
    'kvorum: --memory: Node was started with --max-old-space-size, which says the same; give one of the two\n',
  );
});
