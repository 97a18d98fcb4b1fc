/** A node releases the clients that wait for a shard which it cannot reach. */
import { expect, onTestFinished, test } from 'vitest';
import { urlOf } from '../../../support/nodes/cluster.ts';
import { Sharded } from '../../../support/nodes/sharded.ts';
import { connectTo } from '../../../support/resources.ts';
import { call, type RespClient } from '../../../support/resp-client.ts';
import { until } from '../../../support/wait.ts';

/** `{a}` belongs to `s2`, and `{b}` to `main`. */
const WAITING_FOR_MAIN = ['SUBSCRIBE news', 'PSUBSCRIBE n*', 'SSUBSCRIBE {b}news', 'BLPOP {b}jobs 0'];
const WAITING_FOR_S2 = ['SSUBSCRIBE {a}news', 'BLPOP {a}jobs 0', 'PSUBSCRIBE __keyevent@0__:*', 'PING'];

test('a proxy disconnects only the clients that wait for a frozen shard, also after they reconnect', async () => {
  // A pop that is in flight when the shard freezes has an unknown outcome.
  const sharded = await Sharded.start(2, 1, ['--proxy', '--unknown-outcome', 'disconnect']);
  onTestFinished(() => sharded.stop());
  await sharded.move('8192-16383', 's2');
  const [main, proxy] = [await sharded.leader('main'), await sharded.leader('s2')];
  const startWaiting = async (line: string): Promise<RespClient> => {
    const client = await connectTo(proxy);
    client.call(...line.split(' ')).catch(() => {});
    return client;
  };
  const stranded = await Promise.all(WAITING_FOR_MAIN.map(startWaiting));
  const served = await Promise.all(WAITING_FOR_S2.map(startWaiting));
  await expect.poll(() => call(proxy, 'INFO', 'clients')).toContain('blocked_clients:2');
  const grant = async (): Promise<string> =>
    String(Number(await call(proxy, 'KVORUM.LEASE', 'GRANT', '300000')));
  const [holder, waiter] = [await grant(), await grant()];
  const [strandedLock, servedLock] = ['{b}lock', '{a}lock'].map(async (name) => {
    await call(proxy, 'KVORUM.LOCK', name, holder);
    return fetch(`${urlOf(proxy)}/v1/locks?name=${name}&lease=${waiter}&wait=300`, { method: 'POST' });
  });
  await expect.poll(() => call(proxy, 'INFO', 'everything')).toContain('lock_waiting_clients:2');
  main.process!.kill('SIGSTOP');
  onTestFinished(() => void main.process!.kill('SIGCONT'));
  await until('the disconnections', () => stranded.every(({ closed }) => closed));
  const reconnected = await startWaiting('SUBSCRIBE news');
  await until('the next disconnection', () => reconnected.closed);
  expect(WAITING_FOR_S2.filter((_, at) => served[at]!.closed)).toEqual([]);
  expect(await call(proxy, 'INFO', 'everything')).toContain('lock_waiting_clients:1');
  expect(await (await strandedLock!).text()).toContain('repeat the request at any node');
  await call(proxy, 'KVORUM.UNLOCK', '{a}lock', holder);
  expect((await servedLock!).status).toBe(200);
});
