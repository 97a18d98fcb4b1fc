/** Tries every write in every form on a full node. A real Redis at `maxmemory` decides what needs memory. */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFinished, test, vi } from 'vitest';
import { allCases, extraData, OTHER_CODE } from '../../../bench/commands/cases.ts';
import { open } from '../../../src/embedded/store.ts';
import { LibraryCapacity } from '../../../src/memory/library-capacity.ts';
import { infoOf } from '../../../src/resp-client/replies.ts';
import { mayWrite } from '../../../src/store/command.ts';
import { callOf, dataCommands, dataSubcommands } from '../../../src/store/table.ts';
import { canMount, fill, MiB, onSmallDisk } from '../../support/faults/small-disk.ts';
import { type Cluster, urlOf } from '../../support/nodes/cluster.ts';
import { Sharded } from '../../support/nodes/sharded.ts';
import { startRedis } from '../../support/redis-process.ts';
import { connectTo, emptyCluster, startProcessCluster } from '../../support/resources.ts';
import { type Args, lines, type RespClient } from '../../support/resp-client.ts';
import { fillRequests } from '../../support/steps/samples.ts';
import { until } from '../../support/wait.ts';

const SIZE = 20;
const DATA = [...fillRequests(SIZE), ...extraData(SIZE)];
const WRITES: readonly Args[] = allCases()
  .flatMap(({ requests, commands }) =>
    requests.filter((_, at) => commands[at]!.kind === 'data' && commands[at]!.write),
  )
  .concat(lines('KVORUM.LEASE GRANT 1000', 'KVORUM.LEASE REVOKE 1', 'KVORUM.LEASE KILL 1'))
  .concat(lines('CONFIG SET maxmemory-samples 5', 'ACL SETUSER new on', 'ACL DELUSER new'))
  .filter((args) => mayWrite(callOf(args)) && !callOf(args).command.name.includes('flush'))
  .concat(lines('GEORADIUS geo 0 0 9 km STORE new', 'GEORADIUSBYMEMBER geo place:0 9 km STORE new'))
  .map(withShortTimeout)
  .map((args) =>
    args.map((word) => (word === '@code' ? OTHER_CODE : word.replace(/%|@lease/, '1').replace('#', '9'))),
  );

function isBlocking(args: Args): boolean {
  return /^B[LRZ]/.test(args[0]!);
}

function withShortTimeout(args: Args): Args {
  if (!isBlocking(args)) return args;
  return args.with(args[0]!.endsWith('MPOP') ? 1 : -1, '0.01');
}

/** Each creates the key K, and removes it or some of its data. */
const REMOVALS = [
  ...['DEL K', 'UNLINK K', 'GETDEL K', 'DELEX K IFEQ 1', 'DELIFEQ K 1'].map((line) => ['SET K 1', line]),
  ...['LPOP K', 'RPOP K 2', 'BLPOP K 1', 'LMPOP 1 K LEFT', 'LREM K 0 a', 'LTRIM K 1 0'].map((line) => [
    'RPUSH K a b',
    line,
  ]),
  ...['HDEL K a', 'HGETDEL K FIELDS 1 a'].map((line) => ['HSET K a 1', line]),
  ...['SREM K a', 'SPOP K'].map((line) => ['SADD K a', line]),
  ...['ZREM K a', 'ZPOPMIN K', 'BZPOPMAX K 1', 'ZREMRANGEBYSCORE K 0 9'].map((line) => ['ZADD K 1 a', line]),
  ...['XDEL K 1-0', 'XTRIM K MAXLEN 0', 'XACK K g 1-0', 'XACKDEL K g IDS 1 1-0', 'XGROUP DESTROY K g'].map(
    (line) => ['XADD K 1-0 a 1', 'XGROUP CREATE K g 0', 'XREADGROUP GROUP g c STREAMS K >', line],
  ),
  ...['JSON.DEL K', 'JSON.CLEAR K', 'JSON.ARRPOP K'].map((line) => ['JSON.SET K $ [1,2]', line]),
];

const CALL = 'return redis.call(unpack(ARGV))';
const FLAGS = ['', 'allow-oom', 'no-writes'];
const LIBRARY = [
  '#!lua name=forms',
  ...FLAGS.map(
    (flag, at) =>
      `redis.register_function{function_name='form${at}', flags={${flag && `'${flag}'`}}, callback=function(KEYS, ARGV) ${CALL} end}`,
  ),
].join('\n');

type Form = (args: Args) => Args[];
const scriptOf =
  (body: string): Form =>
  (args) => [['EVAL', body, '0', ...args]];
const FORMS: Readonly<Record<string, Form>> = {
  direct: (args) => [args],
  transaction: (args) => [['MULTI'], args, ['EXEC']],
  script: scriptOf(CALL),
  'script after a message': scriptOf(`redis.call('PUBLISH', 'channel', '1') ${CALL}`),
  'script after a write': scriptOf(`redis.call('DEL', 'missing') ${CALL}`),
  ...Object.fromEntries(
    FLAGS.flatMap((flag, at): [string, Form][] => [
      [`script with flags=${flag}`, scriptOf(`#!lua flags=${flag}\n${CALL}`)],
      [`function with flags=${flag}`, (args) => [['FCALL', `form${at}`, '0', ...args]]],
    ]),
  ),
};
const REMOVING_FORMS = ['direct', 'transaction', 'script', 'function with flags=allow-oom'];

/** Returns the requests that create keys, and those that remove their data. */
function removalsOf(prefix: string): { readonly setup: Args[]; readonly removals: Args[] } {
  const all = REMOVALS.map((each, at) =>
    lines(...each).map((args) => args.map((word) => (word === 'K' ? `${prefix}:${at}` : word))),
  );
  return { setup: all.flatMap((each) => each.slice(0, -1)), removals: all.map((each) => each.at(-1)!) };
}

/** Returns the raw replies to each write. */
async function repliesOf(client: RespClient, form: string, writes = WRITES): Promise<string[]> {
  const requests = writes.map(FORMS[form]!);
  const replies = await client.sendRaw(requests.flat(), 20_000);
  return requests.map(({ length }) => replies.splice(0, length).join(''));
}

const isOom = (reply: string): boolean => /^-OOM /m.test(reply);

/** For each form and write: whether Redis rejects it; null if Redis can't run it. */
async function verdictsOfRedis(): Promise<Map<string, (boolean | null)[]>> {
  const redis = await connectTo(await startRedis());
  await redis.send([...DATA, ['FUNCTION', 'LOAD', LIBRARY], ['CONFIG', 'SET', 'maxmemory', '1']]);
  const verdicts = new Map<string, (boolean | null)[]>();
  for (const form of Object.keys(FORMS)) {
    // Redis queues nothing in a transaction when it is full, not even a deletion.
    const replies = await repliesOf(redis, form === 'transaction' ? 'direct' : form);
    verdicts.set(
      form,
      replies.map((reply) => (/unknown|not allowed from script/i.test(reply) ? null : isOom(reply))),
    );
  }
  return verdicts;
}

function differences(expected: readonly (boolean | null)[], rejected: readonly boolean[]): string[] {
  return WRITES.flatMap((args, at) =>
    (expected[at] ?? rejected[at]) === rejected[at]
      ? []
      : `${rejected[at] ? 'rejected' : 'accepted'}: ${args.join(' ')}`,
  );
}

/** Stores the data. Returns a client of the leader, and one of a proxy. */
async function prepare(cluster: Cluster): Promise<[RespClient, RespClient]> {
  const [leader, proxy] = [
    await connectTo(await cluster.leader()),
    await connectTo(await cluster.follower()),
  ];
  const setup = [leader, proxy].flatMap(({ port }) =>
    REMOVING_FORMS.flatMap((form) => removalsOf(`${port} ${form}`).setup),
  );
  const replies = await leader.sendRaw([...DATA, ...setup, ['FUNCTION', 'LOAD', LIBRARY]]);
  expect(replies.filter((reply) => reply.startsWith('-'))).toEqual([]);
  return [leader, proxy];
}

async function expectRemovalsWork(client: RespClient): Promise<void> {
  for (const form of REMOVING_FORMS) {
    const { removals } = removalsOf(`${client.port} ${form}`);
    const replies = await repliesOf(client, form, removals);
    expect(
      removals.filter((_, at) => /^-/m.test(replies[at]!)),
      form,
    ).toEqual([]);
  }
}

test('the table has every write but the flushes, and those of sessions and transfers', () => {
  const tried = new Set(WRITES.map((args) => callOf(args).command.name));
  const writes = [...dataCommands.values(), ...dataSubcommands.values()].filter(({ write }) => write);
  expect(
    writes.map(({ name }) => name).filter((name) => !tried.has(name) && !/flush|session|transfer/.test(name)),
  ).toEqual([]);
});

test.each(['maxmemory', 'data limit'])(
  'a cluster at its %s accepts what a full Redis accepts',
  async (limit) => {
    const [verdicts, cluster] = await Promise.all([
      verdictsOfRedis(),
      startProcessCluster(3, ['--proxy', '--memory', '256mb']),
    ]);
    const [leader, proxy] = await prepare(cluster);
    if (limit === 'maxmemory') await leader.call('CONFIG', 'SET', 'maxmemory', '1');
    let ballast = 0;
    // The data limit moves a little with each garbage collection.
    const exceedLimit = async (): Promise<void> => {
      for (;;) {
        const info = infoOf(await leader.call<string>('INFO', 'memory'));
        if (Number(info.get('used_memory_dataset')) > 1.05 * Number(info.get('maxmemory'))) return;
        const script =
          "#!lua flags=allow-oom\nfor i = 1, 500 do redis.call('SET', ARGV[1] .. i, ARGV[2]) end";
        expect(await leader.call('EVAL', script, '0', `ballast:${ballast++}:`, 'x'.repeat(2000))).toBe(null);
      }
    };
    for (const client of [leader, proxy]) {
      for (const [form, expected] of verdicts) {
        await exceedLimit();
        expect(differences(expected, (await repliesOf(client, form)).map(isOom)), form).toEqual([]);
      }
      await expectRemovalsWork(client);
    }
    for (const script of [
      ['FCALL', 'form0'],
      ['EVAL', CALL],
    ]) {
      const replies = await proxy.sendRaw([
        ['MULTI'],
        ['DEL', 'sketch2'],
        [...script, '0', 'SET', 'a', '1'],
        ['EXEC'],
      ]);
      expect([replies[3]!.slice(0, 4), await proxy.call('EXISTS', 'sketch2')]).toEqual(['-OOM', 1]);
    }
    await cluster.compareDigests();
    expect(await proxy.send(lines('SCRIPT FLUSH', 'FUNCTION FLUSH', 'FLUSHDB', 'FLUSHALL'))).toEqual(
      Array(4).fill('OK'),
    );
  },
);

test('a full shard removes data and adds none, through another shard and over HTTP', async () => {
  const sharded = await Sharded.start(2, 1, ['--proxy']);
  onTestFinished(() => sharded.stop());
  const node = await sharded.leader('main');
  const [proxy, owner] = [await connectTo(node), await connectTo(await sharded.leader('s2'))];
  await sharded.move(String(await proxy.call<number>('CLUSTER', 'KEYSLOT', '{s}')), 's2');
  const forms: Form[] = [
    FORMS['direct']!,
    FORMS['transaction']!,
    (args) => [['EVAL', CALL, '1', '{s}', ...args]],
  ];
  await proxy.send([['SET', '{s}', '1'], ...forms.flatMap((_, at) => removalsOf(`{s}${at}`).setup)]);
  await proxy.call('CONFIG', 'SET', 'maxmemory', '1');
  await until('the shard to be full', async () => isOom(await owner.call<string>('SET', '{s}', '1')));
  for (const [at, form] of forms.entries()) {
    expect((await proxy.sendRaw(form(['SET', '{s}new', '1']))).some(isOom)).toBe(true);
    const replies = await proxy.sendRaw(removalsOf(`{s}${at}`).removals.flatMap(form));
    expect(replies.filter((reply) => /^-/m.test(reply))).toEqual([]);
  }
  const url = `${urlOf(node)}/v1/kv/{s}`;
  expect((await fetch(url, { method: 'PUT', body: '2' })).status).toBe(507);
  expect((await fetch(url, { method: 'DELETE' })).status).toBe(204);
  expect(await proxy.call('EXISTS', '{s}', '{s}new')).toBe(0);
});

test.runIf(canMount())(
  'a cluster with full disks removes data, adds none, and keeps its leases',
  async () => {
    const cluster = emptyCluster(['--proxy']);
    for (const node of await cluster.addPeers(3)) onTestFinished(onSmallDisk(cluster, node, 128 * MiB));
    const [verdicts] = await Promise.all([verdictsOfRedis(), cluster.launchAll()]);
    const [leader, proxy] = await prepare(cluster);
    const dataBytes = async (): Promise<number> =>
      Number(infoOf(await leader.call<string>('INFO', 'memory')).get('used_memory_dataset'));
    const isFull = async (): Promise<boolean> => isOom(await leader.call<string>('SET', 'probe', '1'));
    const lease = String(await leader.call<number>('KVORUM.LEASE', 'GRANT', '10000'));
    const token = await leader.call('KVORUM.LOCK', 'lock', lease);
    for (const node of cluster.nodes) await fill(node, 50 * MiB);
    await until('writes to be rejected', isFull);
    expect(await proxy.call('KVORUM.LEASE', 'RENEW', lease)).toBe(10_000);
    expect(await proxy.call('KVORUM.LOCK', 'lock', lease)).toEqual(token);
    expect(await proxy.call('EVALSHA', '0'.repeat(40), '0')).toMatch(/^-NOSCRIPT/);
    for (const client of [leader, proxy]) {
      for (const [form, expected] of verdicts) {
        const before = await dataBytes();
        const rejected = (await repliesOf(client, form)).map(isOom);
        if (form === 'direct' || form === 'transaction')
          expect(
            differences(
              // A blocking command on an empty key writes nothing.
              expected.map((verdict, at) => (verdict && !isBlocking(WRITES[at]!)) || null),
              rejected,
            ),
            form,
          ).toEqual([]);
        expect(await dataBytes(), form).toBeLessThanOrEqual(before);
      }
      await expectRemovalsWork(client);
    }
    await sleep(100);
    await leader.call('DEL', 'probe');
    expect((await leader.call<unknown[]>('KVORUM.LEASE', 'INFO', lease)).slice(4, 6)).toEqual([
      'remaining',
      10_000,
    ]);
    for (const node of cluster.nodes) rmSync(join(node.directory, 'filler'));
    await until('writes to be accepted', async () => !(await isFull()));
    await cluster.compareDigests();
  },
);

test('the library with a full heap removes data, and adds none', async () => {
  const verdicts = await verdictsOfRedis();
  await using store = await open({});
  const errorOf = ([name, ...args]: Args): string | null => {
    try {
      store.execute([name!, ...args]);
      return null;
    } catch (error) {
      return (error as { code: string }).code;
    }
  };
  const forms = REMOVING_FORMS.filter((form) => form !== 'transaction');
  for (const args of [
    ...DATA,
    ['FUNCTION', 'LOAD', LIBRARY],
    ...forms.flatMap((form) => removalsOf(form).setup),
  ])
    errorOf(args);
  const limit = vi.spyOn(LibraryCapacity.prototype, 'limit').mockReturnValue(1);
  onTestFinished(() => limit.mockRestore());
  const expected = verdicts.get('direct')!.map((verdict) => verdict || null);
  expect(
    differences(
      expected,
      WRITES.map((args) => errorOf(args) !== null),
    ),
  ).toEqual([]);
  const { bytes } = store.stats();
  for (const form of Object.values(FORMS).slice(2)) for (const args of WRITES.flatMap(form)) errorOf(args);
  expect(store.stats().bytes).toBeLessThanOrEqual(bytes);
  for (const form of forms)
    expect(
      removalsOf(form)
        .removals.flatMap(FORMS[form]!)
        .filter((args) => errorOf(args) === 'MEMORY'),
    ).toEqual([]);
});
