import { expect, test } from 'vitest';
import { KEY_MEMORY_BYTES_MAX, KeyMemory } from './key-memory.ts';

test('rejects a request while others hold the memory that it needs', () => {
  const memory = new KeyMemory();
  expect(memory.reserve(KEY_MEMORY_BYTES_MAX - 1)).toBeNull();
  expect(memory.reserve(2)).toMatch(/^BUSY /);
  expect(memory.reserve(1)).toBeNull();
  memory.release(KEY_MEMORY_BYTES_MAX - 1);
  expect(memory.reserve(2)).toBeNull();
});
