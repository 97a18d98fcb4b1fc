import { jest, test } from '@jest/globals';
import { defineTests } from '../conformance/test-server.cjs';

defineTests(test, (name) => import(name), {
  globals: { jest },
  fake: () => jest.useFakeTimers(),
  restore: () => jest.useRealTimers(),
});
