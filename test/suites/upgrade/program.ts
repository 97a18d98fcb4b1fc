/**
 * A program for the library of release 0.1.0 that uses every export, method and option. It must compile and
 * print the same on all later releases, so do not adapt it. `write <folder>` fills the folder, and `read
 * <folder>` prints what is there.
 */
import { join } from 'node:path';
import { inspect } from 'node:util';
import * as kv from 'kvorum';

const [task, folder = ''] = process.argv.slice(2);
const FORMATS: kv.Format[] = ['json', 'binary', 'kvsp', 'kvlg', 'rdb', 'resp'];
const KINDS: [kv.Persistence, kv.Sync, kv.Compression][] = [
  ['wal', 'always', 'none'],
  ['hybrid', 'interval', 'gzip'],
  ['snapshot', 'never', 'zstd'],
];
const HOUR = 3_600_000;
const RETRY: Partial<Record<kv.StoreErrorCode, boolean>> = {
  INVALID_OPTION: false,
  INVALID_ARGUMENT: false,
  KEY_TOO_LARGE: false,
  VALUE_TOO_LARGE: false,
  STORE_FULL: false,
  COMMAND: false,
  CONFLICT: true,
  BUSY: true,
  OVERFLOW: true,
  LOCKED: true,
  DAMAGED: false,
  DISK: false,
  CLOSED: false,
};

function say(...values: unknown[]): void {
  console.log(inspect(values, { depth: null, breakLength: Infinity, sorted: true }));
}

async function fails(work: () => unknown): Promise<void> {
  try {
    say('no error', await work());
  } catch (error) {
    if (!(error instanceof kv.StoreError)) throw error;
    say(error.name, error.code, RETRY[error.code], error instanceof kv.CommandError && error.reply);
  }
}

async function strings(store: kv.Store): Promise<void> {
  const options: kv.SetOptions = { ttl: HOUR, nx: true, xx: false };
  const bytes: kv.Bytes = new Uint8Array([0, 255]);
  say(
    await store.set('a', 'Zoë', options),
    await store.set('bytes', bytes),
    await store.set('long', 'x'.repeat(99)),
  );
  say(await store.setIf('a', '2', options), await store.setNX('b', '2', { ttl: HOUR }));
  say(
    await store.compareAndSet('b', '2', '3', { ttl: 0 }),
    await store.expire('b', HOUR),
    await store.persist('b'),
  );
  say(
    store.get('a')?.length,
    store.getBuffer('bytes'),
    store.has('a'),
    store.exists('z'),
    store.ttl('b'),
    store.size,
  );
  const batch: kv.Batch = store.batch().put('c', bytes).putWithTtl('d', '4', HOUR).delete('b');
  say(
    batch instanceof kv.Batch,
    batch.size,
    (await batch.write()) satisfies kv.BatchResult,
    await store.delete('c'),
  );
  const result: boolean = await store.transaction(async (tx: kv.Transaction) => {
    if (!tx.has('made')) await store.set('made', 'outside');
    tx.set('e', tx.get('made') ?? '', { ttl: HOUR });
    tx.set('f', tx.getBuffer('bytes') ?? '');
    tx.delete('d');
    return tx instanceof kv.Transaction;
  });
  const range: kv.RangeOptions = {
    prefix: '',
    gte: 'a',
    gt: 'a',
    lt: 'z',
    lte: 'long',
    filter: (key) => key !== 'f',
  };
  const entries: [string, string][] = [...store.entries({ ...range, sorted: true, reverse: true, limit: 2 })];
  const texts: string[] = [...store.keys(range), ...store.values(range), ...store.keys('?').sort()];
  say(result, entries, texts, new Map(store));
}

async function collections(store: kv.Store): Promise<void> {
  const list: kv.List = store.list('list');
  say(await list.push('a', 'b', 'ü', 'd'), await list.unshift('z'), await list.pop(), await list.shift());
  say(await list.set(0, 'x'), await list.remove('b'), list.length, list.at(-1)?.length, list.slice(0, 1), [
    ...list,
  ]);
  const hash: kv.Hash = store.hash('hash');
  say(
    await hash.set('ä', 'ö'),
    await hash.assign({ b: '2' }),
    await hash.increment('n', 2n ** 60n),
    await hash.delete('b'),
  );
  say(hash.size, hash.get('ä'), hash.has('b'), hash.toObject(), hash.keys(), hash.values(), [...hash]);
  const set: kv.MemberSet = store.memberSet('set');
  say(
    await set.add('a', 'b'),
    await set.delete('a'),
    await set.pop(),
    await set.add('c'),
    set.size,
    set.has('c'),
    [...set],
  );
  const sorted: kv.SortedSet = store.sortedSet('zset');
  say(
    await sorted.add('a', Infinity),
    await sorted.increment('b', 1.5),
    await sorted.delete('c'),
    sorted.size,
  );
  const scored: kv.Scored[] = [...sorted, ...sorted.slice(0, 1, { reverse: true }), ...sorted.between(0, 2)];
  say(scored, sorted.score('a'), sorted.rank('a', { reverse: true }));
  const counter: kv.Counter = store.counter('counter');
  say(await counter.add(), await counter.add(-3n), counter.value, counter instanceof kv.Counter);
  say(
    list instanceof kv.List,
    hash instanceof kv.Hash,
    set instanceof kv.MemberSet,
    sorted instanceof kv.SortedSet,
  );
  const options: kv.ExecuteOptions = { buffers: true };
  const args: kv.Argument[] = [1, 'stream', 5n];
  say(
    store.execute(
      ['EVAL', "return redis.call('XADD', KEYS[1], ARGV[1], 'f', 'v')", ...args],
      options,
    ) satisfies kv.Value,
  );
  for (const line of [
    'SELECT 0',
    'SELECT 1',
    'MOVE a 0',
    'MOVE a 1',
    'SWAPDB 0 0',
    'SWAPDB 0 1',
    'COPY a b DB 1',
    'GET',
    'GET list',
  ])
    await fails(() => store.execute(line.split(' ') as [string]));
}

async function cache(eviction: kv.Eviction): Promise<void> {
  const limits = { maxEntries: 1, maxKeySize: 20, maxValueSize: 20, cleanupInterval: HOUR, defaultTtl: HOUR };
  const store = await kv.open({ ...limits, eviction, refreshTtlOnAccess: true, onEvict: say, onExpire: say });
  const target: kv.Target = { prefix: '' };
  const options: kv.WatchOptions = { signal: new AbortController().signal, buffer: 100 };
  const watchers = [store.watch(target, options), store.watch('a'), store.watch({ key: 'b' })];
  store.on('change', (change: kv.Change) => say(change));
  for (const key of ['a', 'b', 'k'.repeat(21)]) await fails(() => store.set(key, 'ü'));
  await fails(() => store.set('a', 'v'.repeat(21)));
  say(store.get('a'), store.stats() satisfies kv.StoreStats, await store.clear(), await store.close());
  for (const watcher of watchers) for await (const change of watcher) say(change);
  await fails(() => store.get('a'));
}

async function write(): Promise<void> {
  for (const [persistence, sync, compression] of KINDS) {
    const directory = join(folder, persistence);
    const options: kv.StoreOptions = {
      directory,
      persistence,
      sync,
      syncInterval: 10,
      snapshotInterval: HOUR,
      snapshotBytes: 1e6,
      snapshotOnClose: persistence === 'snapshot',
      keepSnapshots: 1,
      snapshotCompression: compression,
      valueCompression: compression,
      valueCompressionMinSize: 50,
      timestamps: true,
      acceptLoss: false,
    };
    await using store = await kv.open(options);
    await strings(store);
    if (persistence === 'hybrid') await store.snapshot();
    await collections(store);
    const info: kv.SnapshotInfo = await store.snapshot(`${directory}.snap`);
    say(
      store instanceof kv.Store,
      info.entries,
      info.bytes > 0,
      info.path.endsWith('.snap'),
      await store.flush(),
    );
    await fails(() => kv.open(directory));
  }
  for (const format of FORMATS) {
    await using store = await kv.open();
    if (format === 'rdb' || format === 'resp') await store.restore(join(folder, 'wal.snap'));
    await store.set('name', 'Zoë "\n');
    say((await store.export(join(folder, format), format, { sorted: true })).entries);
  }
  for (const eviction of ['none', 'lru', 'lfu', 'random', 'ttl'] as const) await cache(eviction);
}

function show(store: kv.Store): void {
  for (const key of store.keys({ sorted: true })) {
    const entry: kv.StoredEntry | undefined = store.getEntry(key);
    say(
      entry?.key,
      entry?.type,
      entry?.value,
      [entry?.expiresAt, entry?.createdAt, entry?.updatedAt, entry?.version, entry?.bytes].map(Boolean),
    );
  }
  say(store.getBuffer('bytes'), [
    ...store.list('list'),
    ...store.hash('hash'),
    ...store.memberSet('set'),
    ...store.sortedSet('zset'),
  ]);
  say(store.execute(['XRANGE', 'stream', '-', '+']));
}

async function read(): Promise<void> {
  for (const [persistence] of KINDS) {
    await using store = await kv.open({ directory: join(folder, persistence), timestamps: true });
    show(store);
    await store.set('later', 'write');
    await store.delete('later');
    await using copy = await kv.open();
    await copy.restore(join(folder, `${persistence}.snap`));
    show(copy);
  }
  for (const format of FORMATS) {
    await using store = await kv.open();
    say((await store.load(join(folder, format))).commands > 0);
    show(store);
  }
}

await (task === 'write' ? write() : read());
