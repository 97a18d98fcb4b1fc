const { defineTests } = require('../conformance/runner.cjs');

defineTests(
  test,
  () => [require('kvorum'), require('kvorum/client'), require('kvorum/keyv'), require('keyv')],
  {
    fake: () => jest.useFakeTimers(),
    setTime: (ms) => jest.setSystemTime(ms),
    restore: () => jest.useRealTimers(),
  },
);
