/** JSON documents on real nodes, with the JSON clients of node-redis and redis-py. */
import { createClient } from 'redis';
import { expect, onTestFinished, test } from 'vitest';
import { watch } from '../../../src/client/index.ts';
import { LONG_HEARTBEAT, type NodeProcess, urlOf } from '../../support/nodes/cluster.ts';
import { hasPythonModule, PYTHON } from '../../support/tools.ts';
import { kvorum, run } from '../../support/processes.ts';
import { startProcessCluster, suiteCluster } from '../../support/resources.ts';

const EXACT = '{"2":1.0,"1":9007199254740993,"__proto__":"é"}';

const cluster = suiteCluster(3, [...LONG_HEARTBEAT, '--proxy']);

async function connect({ port }: NodeProcess, RESP: 2 | 3 = 3) {
  const client = await createClient({ url: `redis://127.0.0.1:${port}`, RESP }).connect();
  onTestFinished(() => client.destroy());
  return client;
}

test.each([
  ['leader', 2],
  ['leader', 3],
  ['follower', 2],
  ['follower', 3],
] as const)('the JSON client of node-redis works on a %s in RESP%i', async (role, protocol) => {
  const client = await connect(await cluster[role](), protocol);
  const { json } = client;
  await json.set('d', '$', { n: 1, f: 0.5, l: ['é'] });
  expect(await json.numIncrBy('d', '$.*', 1)).toEqual([2, 1.5, null]);
  expect(await json.type('d', { path: '$.*' })).toEqual(['integer', 'number', 'array']);
  expect(await json.arrAppend('d', '$.l', { a: null })).toEqual([2]);
  expect(await json.arrPop('d', { path: '.l', index: 0 })).toBe('é');
  expect(
    await client
      .multi()
      .json.numMultBy('d', '$.n', 2)
      .json.type('d')
      .json.merge('d', '$', { f: null })
      .exec(),
  ).toEqual([[4], 'object', 'OK']);
  expect(await json.mGet(['d', 'none'], '.')).toEqual([{ n: 4, l: [{ a: null }] }, null]);
  expect(await client.sendCommand(['JSON.DEBUG', 'HELP'])).toHaveLength(2);
});

test.runIf(hasPythonModule('redis'))('the JSON client of redis-py works', async () => {
  const program = `import redis
j = redis.Redis('127.0.0.1', ${(await cluster.leader()).port}, decode_responses=True).json()
j.set('p', '.', {'n': 2**60, 'b': True, 'l': [1.0]})
print(j.numincrby('p', '.n', 1), j.toggle('p', '.b'), j.objkeys('p'), j.get('p', '$.l'), j.clear('p'), j.delete('p'))`;
  expect(await run(PYTHON, ['-c', program])).toBe("1152921504606846977 False ['n', 'b', 'l'] [[1.0]] 1 1\n");
});

test("the ACL category json permits JSON commands, but only on the user's keys", async () => {
  const client = await connect(await cluster.leader());
  await client.aclSetUser('app', ['on', '>secret', '~app:*', '+@json']);
  await client.auth({ username: 'app', password: 'secret' });
  await client.json.set('app:1', '$', 1);
  expect(await client.json.mGet(['app:1'], '.')).toEqual([1]);
  for (const line of ['GET app:1', 'JSON.MSET app:1 $ 1 x $ 1', 'JSON.MGET app:1 x $', 'JSON.DEBUG MEMORY x'])
    await expect(client.sendCommand(line.split(' '))).rejects.toThrow('NOPERM');
});

test.each(['rdb', 'resp'])(
  'a document survives export and import as %s, and is readable over HTTP',
  async (format) => {
    const leader = await cluster.leader();
    const client = await connect(leader);
    const [file, address] = [`${leader.directory}.${format}`, `127.0.0.1:${leader.port}`];
    await client.sendCommand(['JSON.SET', 'exact', '$', EXACT]);
    await kvorum('export', file, '--format', format, '--from', address);
    await client.flushAll();
    await kvorum('import', file, '--to', address);
    const response = await fetch(`${urlOf(await cluster.follower())}/v1/kv/exact`);
    expect([response.headers.get('kvorum-type'), await response.text()]).toEqual(['ReJSON-RL', EXACT]);
  },
);

test('a watcher is notified of a change inside a document', async () => {
  const leader = await cluster.leader();
  const { json } = await connect(leader);
  await json.set('watched', '$', [true]);
  const changes = await watch({ prefix: 'watched' }, { urls: [urlOf(leader)] });
  onTestFinished(() => void changes.return?.());
  await json.toggle('watched', '$[0]');
  expect((await changes.next()).value).toMatchObject({ key: 'watched', type: 'set' });
});

test('a node rejects a small JSON text whose parsed values would not fit in its heap', async () => {
  const small = await startProcessCluster(1, ['--memory', '256mb']);
  const client = await connect(await small.leader());
  await expect(client.sendCommand(['JSON.SET', 'd', '$', `[${'[1],'.repeat(1_500_000)}1]`])).rejects.toThrow(
    'OOM',
  );
  expect(await client.json.set('d', '$', '[1],'.repeat(1_500_000))).toBe('OK');
});
