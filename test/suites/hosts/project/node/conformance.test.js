import { mock, test } from 'node:test';
import { load } from '../conformance/load.js';
import { defineTests } from '../conformance/runner.js';

defineTests((title, run) => test(title, { timeout: Number(process.env.TIMEOUT_MS) }, run), load, {
  fake: () => mock.timers.enable({ now: Date.now() }),
  setTime: (ms) => mock.timers.setTime(ms),
  restore: () => mock.timers.reset(),
});
