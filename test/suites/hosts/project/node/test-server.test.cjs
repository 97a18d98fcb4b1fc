const { mock, test } = require('node:test');
const { defineTests } = require('../conformance/test-server.cjs');

const timed = (title, run) => test(title, { timeout: Number(process.env.TIMEOUT_MS) }, run);

defineTests(timed, require, {
  globals: { mock },
  fake: () => mock.timers.enable({ now: Date.now() }),
  restore: () => mock.timers.reset(),
});
