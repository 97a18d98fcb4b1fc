import { test, vi } from 'vitest';
import { load } from '../conformance/load.js';
import { defineTests } from '../conformance/runner.js';

defineTests(test, load, {
  fake: () => vi.useFakeTimers(),
  setTime: (ms) => vi.setSystemTime(ms),
  restore: () => vi.useRealTimers(),
});
