/**
 * The command `npm run bench -- blocking` measures how long each asynchronous call of the library blocks the
 * event loop. The method is in docs/internals/benchmarking.md.
 *
 * ```
 * --keys N    the number of keys (1000000)
 * ```
 */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { connect } from '../src/client/index.ts';
import { open } from '../src/embedded/index.ts';
import { fill, keyOf } from './embedded-stores.ts';
import { optionsOf, positive } from './options.ts';
import { short, table } from './report/text.ts';

const size = positive('keys', optionsOf({ keys: { type: 'string', default: '1000000' } }).keys);
const root = await mkdtemp(join(process.env['KVORUM_BENCH_DIR'] ?? tmpdir(), 'kvorum-bench-'));
const directory = join(root, 'store');
const snapshot = join(root, 'snapshot');
const rows: string[][] = [];

function threadMs(): number {
  const { user, system } = process.threadCpuUsage();
  return (user + system) / 1000;
}

/** Adds a row with the most CPU time that the main thread has spent in one turn during the call. */
async function measured<T>(name: string, call: () => Promise<T>): Promise<T> {
  // The garbage of earlier calls must not count.
  globalThis.gc?.();
  await nextTurn();
  const start = performance.now();
  let last = threadMs();
  let longest = 0;
  const endTurn = (): void => {
    const now = threadMs();
    longest = Math.max(longest, now - last);
    last = now;
    immediate = setImmediate(endTurn);
  };
  let immediate = setImmediate(endTurn);
  const result = await call();
  await nextTurn();
  clearImmediate(immediate);
  rows.push([name, short(longest), short(performance.now() - start)]);
  console.error(rows.at(-1)?.join(', '));
  return result;
}

/** Returns the prefix that `10 ** digits` keys share. */
const prefixOf = (at: number, digits: number): string => keyOf(at).slice(0, -digits);

async function withLog(): Promise<void> {
  await using store = await open({ directory, persistence: 'wal' });
  await using reader = await open({ directory, readOnly: true, refreshInterval: 0 });
  await measured('set, 1,000 at a time', () => fill(store, size));
  await measured('refresh', () => reader.refresh());
}

async function withFiles(): Promise<void> {
  await using store = await measured('open from the log', () =>
    open({ directory, persistence: 'wal', snapshotOnClose: true }),
  );
  await measured('snapshot', () => store.snapshot(snapshot));
  await measured('export to RDB', () => store.export(join(root, 'rdb'), 'rdb'));
  await measured('export to JSON, sorted', () => store.export(join(root, 'json'), 'json', { sorted: true }));
  await measured('restore', () => store.restore(snapshot));
  await measured('transaction', () => store.transaction((tx) => tx.set(keyOf(0), tx.get(keyOf(1)) ?? '')));
  await measured('the first clear of 10 keys', () => store.clear({ prefix: prefixOf(0, 1) }));
  await measured('clear of 1,000 keys', () => store.clear({ prefix: prefixOf(1000, 3) }));
  await measured('clear of 100,000 keys', () => store.clear({ prefix: prefixOf(100_000, 5) }));
  await measured('restore with an index', () => store.restore(snapshot));
  await measured('close, with a snapshot', () => store.close());
}

async function withLoad(file: string): Promise<void> {
  await using store = await open();
  await measured(`load: ${file}`, () => store.load(join(root, file)));
  if (file === 'snapshot') await measured('clear of all keys', () => store.clear());
}

async function withConnection(): Promise<void> {
  await using kv = await measured('connect, from a snapshot', () => connect(directory));
  await measured('connect: the first clear of 10 keys', () => kv.clear({ prefix: prefixOf(0, 1) }));
  await measured('connect: all entries', async () => {
    for await (const _ of kv.entries({ prefix: 'user:' }));
  });
  await using mirror = await measured('connect: mirror', () => kv.mirror('user:'));
  await measured('for comparison: a Map grows to that size', async () => {
    const map = new Map<string, string>();
    for (const [key, value] of mirror) if (map.set(key, value).size % 1000 === 0) await nextTurn();
  });
}

try {
  await withLog();
  await withFiles();
  for (const file of ['snapshot', 'rdb', 'json']) await withLoad(file);
  await (await measured('open with LRU', () => open({ directory, eviction: 'lru' }))).close();
  await withConnection();
} finally {
  await rm(root, { recursive: true });
}
console.log(`Node ${process.versions.node}, ${size} keys.\n`);
console.log(table(['call', 'longest block: ms of CPU', 'duration: ms'], rows));
