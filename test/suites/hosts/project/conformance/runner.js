/** The checks as tests of a runner. `FAKE_TIMERS` is `never`, or `before` or `after` the import. */
import assert from 'node:assert/strict';
import { existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { CHECKS, folder } from './checks.js';

const HOUR_MS = 3_600_000;

/** `load` resolves to the modules. `timers` has the runner's `fake()`, `setTime(ms)` and `restore()`. */
export function defineTests(test, load, timers) {
  const mode = process.env.FAKE_TIMERS;
  let kvorum;

  test('the package loads', async () => {
    if (mode === 'before') timers.fake();
    kvorum = Object.assign({}, ...(await load()));
    if (mode === 'after') timers.fake();
  });

  for (const [title, check] of Object.entries(CHECKS)) test(title, () => check(kvorum));

  test('a store keeps its directory after process.chdir()', async () => {
    const [home, first, second] = [process.cwd(), folder(), folder()];
    try {
      process.chdir(first);
      const store = await kvorum.open('./data');
      process.chdir(second);
      await store.set('a', '1');
      await store.snapshot();
      await store.close();
    } finally {
      process.chdir(home);
    }
    assert.equal(readdirSync(second).length, 0);
    assert.ok(existsSync(join(first, 'data')));
    const store = await kvorum.open(join(first, 'data'));
    assert.equal(store.get('a'), '1');
    await store.close();
  });

  if (mode === 'never') return;
  test('expiry follows the fake Date, and then the real one', async () => {
    const store = await kvorum.open(folder());
    await store.set('faked', '1', { ttl: HOUR_MS });
    assert.equal(store.get('faked'), '1');
    timers.setTime(Date.now() + 24 * HOUR_MS);
    assert.equal(store.get('faked'), undefined);

    timers.restore();
    await store.set('long', '1', { ttl: HOUR_MS });
    await store.set('short', '1', { ttl: 20 });
    while (store.has('short')) await new Promise((resolve) => setTimeout(resolve, 10));
    assert.equal(store.get('long'), '1');
    await store.close();
  });
}
