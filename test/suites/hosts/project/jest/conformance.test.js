import { jest, test } from '@jest/globals';
import { load } from '../conformance/load.js';
import { defineTests } from '../conformance/runner.js';

defineTests(test, load, {
  fake: () => jest.useFakeTimers(),
  setTime: (ms) => jest.setSystemTime(ms),
  restore: () => jest.useRealTimers(),
});
