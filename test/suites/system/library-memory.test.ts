import { execFileSync } from 'node:child_process';
import { expect, test } from 'vitest';
import { open } from '../../../src/embedded/index.ts';
import { LIBRARY } from '../../support/build.ts';
import { folder } from '../../support/resources.ts';

/** Returns the output of a program with a heap of `heap` MiB. `options` and `body` are parts of its code. */
function outputOf(options: string, body: string, heap: number = 64): string {
  const program = `
    import { open } from '${LIBRARY}';
    const store = await open(${options});
    const value = (at) => String(at).padStart(2000, 'value ');
    ${body}`;
  const args = [
    `--max-old-space-size=${heap}`,
    '--max-semi-space-size=2',
    '--input-type=module',
    '--eval',
    program,
  ];
  return execFileSync(process.execPath, args, { encoding: 'utf8' }).trim();
}

test.each(['', 'await '])(
  'a store that fills the heap rejects writes, and accepts them again after deletions (%sset)',
  (waits) => {
    const body = `
    let last;
    for (let at = 0; store.size === at && at < 100_000; at++)
      last = ${waits}store.set('key:' + at, value(at)).catch((refused) => refused);
    const error = await last;
    const { size } = store;
    const before = store.get('key:0') === value(0);
    for (let at = 0; at < size; at += 2) store.delete('key:' + at);
    await store.set('new', 'value');
    console.log(error?.code, size > 5000, before, store.get('new'));`;
    expect(outputOf('{}', body)).toBe('MEMORY true true value');
  },
);

test('garbage that is on the heap when the store is opened does not reduce its capacity', () => {
  const program = `
    import { open } from '${LIBRARY}';
    const work = () => Array.from({ length: 1500 }, (_, at) => new Array(13_000).fill(at)).length;
    work();
    const store = await open();
    for (let at = 0; at < 50_000; at++) store.set('key:' + at, String(at).padStart(1000, 'value '));
    console.log(store.size);`;
  const args = ['--max-old-space-size=200', '--input-type=module', '--eval', program];
  expect(execFileSync(process.execPath, args, { encoding: 'utf8' }).trim()).toBe('50000');
});

test.each([
  [
    'strings so large that two fill a heap page',
    "const set = store.set('key:' + at, Buffer.alloc(100_000, at)); if (store.size === at) await set",
  ],
  [
    'strings written by scripts',
    `store.execute(['EVAL', "redis.call('SET', KEYS[1], string.rep('x', 20000))", 1, 'key:' + at])`,
  ],
  ['fields', "store.execute(['HSET', 'key:' + (at % 100), at, value(at)])"],
  ['appends to strings', "store.execute(['APPEND', 'key:' + (at % 100), value(at)])"],
])('%s are rejected when the heap is full, and the directory can be reopened', async (_what, write) => {
  const directory = folder();
  const options = JSON.stringify({ directory, sync: 'never' });
  const body = `
    let error;
    for (let at = 0; error === undefined && at < 100_000; at++) {
      try { ${write}; } catch (refused) { error = refused; }
      if (at % 100 === 0) await store.flush();
    }
    const keys = store.keys('*');
    for (const key of keys.slice(keys.length / 2)) await store.delete(key);
    // Memory becomes available once V8 has collected the deleted values.
    const isTaken = async () => store.set('new', 'value');
    while (!(await isTaken().then(() => true, () => false))) await new Promise((go) => setTimeout(go, 100));
    await store.close();
    console.log(error?.code, Math.floor(keys.length / 2) + 1);`;
  const [code, size] = outputOf(options, body).split(' ');
  expect(code).toBe('MEMORY');
  expect(outputOf(options, "console.log(store.size, store.get('new')); await store.close();")).toBe(
    `${size} value`,
  );
});

test.each(['log', 'snapshot'])(
  'opening a directory whose %s is larger than the heap fails and reports the required heap size',
  async (kind) => {
    const directory = folder();
    const store = await open({ directory, sync: 'never', snapshotOnClose: false });
    for (let at = 0; at < 60_000; at += 1) void store.set(`key:${at}`, String(at).padStart(2000, 'value '));
    if (kind === 'snapshot') await store.snapshot();
    await store.close();
    const refused = outputOf(
      '{}',
      `await open('${directory}').catch(({ code, message }) => console.log(code, message));`,
    );
    expect(refused).toMatch(/^MEMORY .* does not fit into the heap.* --max-old-space-size=\d+ or more$/);
    const heap = Number(/=(\d+) or more/.exec(refused)?.[1]);
    expect(heap).toBeLessThan(400);
    const size = outputOf(
      JSON.stringify({ directory }),
      'console.log(store.size); await store.close();',
      heap,
    );
    expect(size).toBe('60000');
  },
);

test('with an eviction policy, a full store evicts old entries', () => {
  const body = `
    for (let at = 0; at < 35_000; at++) await store.set('key:' + at, value(at));
    console.log(store.size > 5000, store.stats().evicted > 0, store.has('key:34999'), store.has('key:0'));`;
  expect(outputOf("{ eviction: 'lru' }", body)).toBe('true true true false');
});

test('JSON that does not fit in the heap is rejected in batches and transactions', () => {
  const body = `
    const set = ['JSON.SET', 'a', '$', '[' + '[1],'.repeat(1_000_000) + '1]'];
    for (const write of [() => store.batch().execute(set).write(), () => store.transaction((t) => t.execute(set))])
      try { await write(); } catch ({ code }) { console.log(code); }`;
  expect(outputOf('{}', body)).toBe('MEMORY\nMEMORY');
});

test('a read whose reply does not fit into the heap throws MEMORY', () => {
  const body = `
    store.execute(['RPUSH', 'ids', ...Array(20_000).keys()]);
    try { store.execute(['SORT_RO', 'ids', ...Array(10_000).fill(['GET', '#']).flat()]); }
    catch ({ code, message }) { console.log(code, message.includes('--max-old-space-size')); }`;
  expect(outputOf('{}', body)).toBe('MEMORY true');
});

test('a heap that is full of tiny entries survives a sorted export and a deletion by prefix', () => {
  const body = `
    const codeOf = (promise) => promise.then(() => 'done', (error) => error.code);
    for (let at = 0; store.size === at; at++) await codeOf(store.set('k:' + at, '1'));
    const exported = await codeOf(store.export(${JSON.stringify(`${folder()}/all`)}, 'jsonl', { sorted: true }));
    store.on('change', () => {});
    const watched = await codeOf(store.clear({ prefix: 'k:' }));
    store.removeAllListeners('change');
    await store.clear({ prefix: 'k:' });
    console.log(exported, watched, store.size);`;
  expect(outputOf('{}', body)).toBe('MEMORY MEMORY 0');
});

test('an LRU cache of tiny entries survives the growth of its index on a full heap', () => {
  const body = `
    for (let at = 0; at < 700_000; at++) await store.set('k:' + at, '1');
    console.log(store.size > 300_000);`;
  expect(outputOf("{ eviction: 'lru' }", body, 124)).toBe('true');
});

test.each(["await store.clear({ prefix: 'k999' })", "store.keys({ prefix: 'k999' }).next()"])(
  'a heap that tiny entries have filled has room to sort their keys for %s',
  (call) => {
    const body = `
    for (let at = 0; store.size === at; at++) await store.set('k' + at, 'v').catch(() => {});
    // The application needs a part of the rest.
    globalThis.other = new Array(400_000).fill(0);
    ${call};
    console.log(store.size > 300_000);`;
    expect(outputOf('{}', body)).toBe('true');
  },
);
