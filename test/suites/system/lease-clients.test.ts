/** Leases of `connect()` clients during outages and elections. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFinished, test } from 'vitest';
import { type Cluster, jsonOf, urlOf } from '../../support/nodes/cluster.ts';
import { connectBuilt } from '../../soak/locks/machine.ts';
import { Program } from '../../support/processes.ts';
import { startProcessCluster, stopAfterTest } from '../../support/resources.ts';
import { until, waitFor } from '../../support/wait.ts';

const CLIENT = new URL('../../../dist/client/index.js', import.meta.url).href;
const KEY = 'service/api';

/** Starts a process that registers {@link KEY} with a lease, and keeps running. */
async function register(cluster: Cluster, ttl: number): Promise<Program> {
  const code = `
    const kv = await (await import('${CLIENT}')).connect('${cluster.nodes.map(urlOf).join()}');
    const lease = await kv.lease({ ttl: ${ttl} });
    await kv.set('${KEY}', 'up', { lease });
    lease.signal.addEventListener('abort', () => console.log('aborted'));
    console.log('registered');`;
  const program = stopAfterTest(new Program(process.execPath, ['--input-type=module', '--eval', code]));
  await program.prints('registered');
  return program;
}

/** Returns the types of the changes of {@link KEY} from now on. The array grows as they arrive. */
async function watchKey(cluster: Cluster): Promise<string[]> {
  const kv = await connectBuilt(cluster.nodes.map(urlOf));
  onTestFinished(() => kv.close());
  const types: string[] = [];
  const changes = await kv.watch({ key: KEY });
  void (async () => {
    for await (const { type } of changes) types.push(type);
  })().catch((error: unknown) => types.push(String(error)));
  return types;
}

async function command(cluster: Cluster, ...args: string[]): Promise<unknown> {
  const send = async () =>
    jsonOf<{ result: unknown }>(cluster.request(await cluster.leader(), 'POST /v1/command', args, 2000));
  return (await waitFor(`a response to ${args.join(' ')}`, send)).result;
}

test('after 30 s without a majority, a live client still has its key, and a watcher saw no event', async () => {
  const cluster = await startProcessCluster(3);
  const client = await register(cluster, 10_000);
  const version = await command(cluster, 'KVORUM.VERSION', KEY);
  const events = await watchKey(cluster);
  const followers = await cluster.followers();
  await cluster.killAll(followers);
  await sleep(30_000);
  await client.prints('aborted');
  await cluster.launchAll(followers);
  await cluster.leader();
  // A lease that was no longer renewed would end in this time.
  await sleep(11_000);
  expect(version).not.toBeNull();
  expect(await command(cluster, 'KVORUM.VERSION', KEY)).toEqual(version);
  expect(events).toEqual([]);
  await command(cluster, 'DEL', KEY);
  await until('the watcher to see the deletion', () => events.length > 0);
  expect(events).toEqual(['delete']);
}, 180_000);

test("a dead client's key goes within the TTL plus one second", async () => {
  const ttl = 3000;
  const cluster = await startProcessCluster(3);
  const client = await register(cluster, ttl);
  await client.stop();
  // The read is sent after this time, so a slow machine can only give the cluster more time.
  await sleep(ttl + 1000);
  expect(await command(cluster, 'EXISTS', KEY)).toBe(0);
});

test("a dead client's key goes although the leader changes every two seconds", async () => {
  const cluster = await startProcessCluster(3);
  const client = await register(cluster, 10_000);
  await client.stop();
  let elections = 0;
  for (; (await command(cluster, 'EXISTS', KEY)) === 1; elections += 1) {
    // Each leader counts at least 1.5 of its 2 seconds.
    expect(elections).toBeLessThan(8);
    const leader = await cluster.leader();
    await cluster.kill(leader);
    await cluster.leader();
    await Promise.all([cluster.launch(leader), sleep(2000)]);
  }
  expect(elections).toBeGreaterThan(0);
});
