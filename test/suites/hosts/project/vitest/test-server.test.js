import { test, vi } from 'vitest';
import { defineTests } from '../conformance/test-server.cjs';

defineTests(test, (name) => import(name), {
  globals: { vi },
  fake: () => vi.useFakeTimers(),
  restore: () => vi.useRealTimers(),
});
