const { defineTests } = require('../conformance/test-server.cjs');

defineTests(test, require, {
  globals: { jest },
  fake: () => jest.useFakeTimers(),
  restore: () => jest.useRealTimers(),
});
