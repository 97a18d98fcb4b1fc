/** Runs commands against scaled-down limits of V8. */
import { afterEach, expect, test, vi } from 'vitest';
import { V8_LIMITS } from './base/v8-limits.ts';
import { allowanceFor } from './budget.ts';
import { clusterKeyCommands } from './commands/cluster-keys.ts';
import { FORMAT_MAX, FORMAT_OF } from './entry-format.ts';
import { ExpiryHeap } from './keyspace/expiry-heap.ts';
import { ReplyBuffer } from './recording.ts';
import { keySlot } from './slots/slot.ts';
import { call, Harness, Recorder } from './testing/harness.ts';

const LIMIT = 50;
const NAMES = Array.from({ length: 400 }, (_, at) => `m${at}`);

afterEach(() => void vi.restoreAllMocks());

function filledStore(format = FORMAT_MAX): Harness {
  const harness = new Harness(format);
  harness.run('SADD', 'set', ...NAMES);
  harness.run('RPUSH', 'list', ...NAMES);
  harness.run('GEOADD', 'zset', ...NAMES.flatMap((name) => ['1', '1', name]));
  return harness;
}

/** Returns a metered store with many equal list elements, pending entries, and keys in one slot. */
function storeWithMatches(format = FORMAT_MAX): Harness {
  const harness = new Harness(format);
  for (const name of NAMES) {
    harness.run('RPUSH', 'list', 'x');
    harness.run('XADD', 'stream', '*', 'f', name);
    harness.run('SET', `{tag}${name}`, '');
  }
  harness.run('XGROUP', 'CREATE', 'stream', 'g', '0');
  harness.run('XREADGROUP', 'GROUP', 'g', 'c', 'STREAMS', 'stream', '>');
  harness.allowance = allowanceFor(harness.store.bytes, 0, 2 ** 30);
  harness.store.readBytes = 2 ** 30;
  return harness;
}

/** Returns the largest size to which `run` grows any `Map` or `Set`. */
function largestMap(run: () => void): number {
  let largest = 0;
  // The spies of vitest use sets themselves.
  const set: unknown = Reflect.get(Map.prototype, 'set');
  const add: unknown = Reflect.get(Set.prototype, 'add');
  const measuring = (original: unknown) =>
    function (this: { size: number }, ...args: unknown[]): unknown {
      Reflect.apply(original as () => unknown, this, args);
      largest = Math.max(largest, this.size);
      return this;
    };
  Reflect.set(Map.prototype, 'set', measuring(set));
  Reflect.set(Set.prototype, 'add', measuring(add));
  try {
    run();
  } finally {
    Reflect.set(Map.prototype, 'set', set);
    Reflect.set(Set.prototype, 'add', add);
  }
  return largest;
}

/** Returns the largest length to which `run` pushes any array. */
function longestArray(run: () => void): number {
  let longest = 0;
  const { push } = Array.prototype;
  Reflect.set(Array.prototype, 'push', function (this: unknown[], ...items: unknown[]): number {
    longest = Math.max(longest, push.apply(this, items));
    return this.length;
  });
  try {
    run();
  } finally {
    Reflect.set(Array.prototype, 'push', push);
  }
  return longest;
}

test.each<[string, (harness: Harness) => unknown]>([
  ['SUNION', (at) => at.run('SUNION', 'set', 'none')],
  ['ZUNIONSTORE', (at) => at.run('ZUNIONSTORE', 'out', '2', 'set', 'zset')],
  ['SRANDMEMBER', (at) => (at.run('SRANDMEMBER', 'set', '100') as string[]).length],
  ['RESTORE', (at) => at.run('RESTORE', 'out', '0', at.run('DUMP', 'zset') as string)],
  [
    'hashes with field TTLs',
    (at) => NAMES.slice(0, 60).map((key) => at.run('HSETEX', key, 'EX', '9', 'FIELDS', '1', 'f', 'v')),
  ],
])('no Map or Set exceeds the limit of V8, and the result is unchanged: %s', (_name, run) => {
  const [expected, harness] = [run(filledStore()), filledStore()];
  const limits: { mapEntries: number } = V8_LIMITS;
  const { mapEntries } = limits;
  limits.mapEntries = LIMIT;
  try {
    let result: unknown;
    expect(largestMap(() => (result = run(harness)))).toBeLessThanOrEqual(LIMIT);
    expect(result).toEqual(expected);
  } finally {
    limits.mapEntries = mapEntries;
  }
});

test.each([
  'SUNION set none',
  'LMPOP 1 list LEFT COUNT 100',
  'ZRANGESTORE out zset 0 -1',
  'SORT list BY nosort STORE out',
])('%s is rejected if it needs an array longer than V8 allows, but not before log format 8', (line) => {
  const [harness, older] = [filledStore(), filledStore(FORMAT_OF.shards)];
  harness.allowance = allowanceFor(harness.store.bytes, 0, 2 ** 30);
  const before = harness.store.digest();
  vi.spyOn(V8_LIMITS, 'arrayLength', 'get').mockReturnValue(LIMIT);
  expect(String(harness.run(...line.split(' ')))).toMatch(/OOM the request needs more/);
  expect(harness.store.digest()).toBe(before);
  if (!line.startsWith('SUNION')) expect(older.run(...line.split(' '))).not.toBeInstanceOf(Error);
});

test.each(['LREM list 0 x', 'LPOS list x COUNT 0', 'XAUTOCLAIM stream g d 0 0 COUNT 400 JUSTID'])(
  '%s is rejected if it matches more than an array can hold, but not before log format 10',
  (line) => {
    const [harness, older] = [storeWithMatches(), storeWithMatches(FORMAT_OF.stepLimit)];
    const before = harness.store.digest();
    vi.spyOn(V8_LIMITS, 'arrayLength', 'get').mockReturnValue(LIMIT);
    expect(String(harness.run(...line.split(' ')))).toMatch(/OOM the request needs more/);
    expect(harness.store.digest()).toBe(before);
    expect(older.run(...line.split(' '))).not.toBeInstanceOf(Error);
  },
);

test.each([
  [`CLUSTER COUNTKEYSINSLOT ${keySlot('tag')}`, /^400$/],
  [`CLUSTER GETKEYSINSLOT ${keySlot('tag')} 3`, /^{tag}m0,{tag}m1,{tag}m10$/],
  [`CLUSTER GETKEYSINSLOT ${keySlot('tag')} 400`, /OOM/],
  ['XPENDING stream g - + 400', /OOM/],
])('%s collects no more than its budget allows', (line, reply) => {
  const harness = storeWithMatches();
  harness.store.readBytes = 2000;
  const [args, recorder] = [line.split(' '), new Recorder()];
  const name = args.slice(0, 2).join('|').toLowerCase();
  const command = clusterKeyCommands.find((each) => each.name === name) ?? call(...args).command;
  expect(longestArray(() => harness.store.read(command, args, recorder, harness.now))).toBeLessThan(LIMIT);
  expect(String(recorder.replies[0])).toMatch(reply);
});

test('no array grows with the number of TTLs', () => {
  const heap = new ExpiryHeap();
  const longest = longestArray(() => {
    for (let at = 20_000; at > 0; at--) heap.set(String(at), { expiresAt: 0, timer: null }, at);
  });
  expect(longest).toBeLessThan(5000);
  expect(heap.due(Infinity, 20_000).filter((key, at) => Number(key) === at + 1)).toHaveLength(20_000);
});

test('a reply with more tokens than one chunk is replayed in order', () => {
  const [buffer, reply, count] = [new ReplyBuffer(), new Recorder(), 70_000];
  for (let at = 0; at < count; at++) buffer.integer(at);
  let inOrder = 0;
  reply.integer = (value) => void (value === inOrder && inOrder++);
  buffer.replay(reply);
  expect(inOrder).toBe(count);
});
