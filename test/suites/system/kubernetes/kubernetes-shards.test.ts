/**
 * The pods of `kvorum.yaml` and `shard.yaml` go through the steps of docs/operations/kubernetes.md. Each test
 * continues from the state that the previous one left.
 */
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { Cluster, jsonOf, type NodeProcess, urlOf } from '../../../support/nodes/cluster.ts';
import { kvorum } from '../../../support/processes.ts';
import { folder } from '../../../support/resources.ts';
import { waitFor } from '../../../support/wait.ts';
import { addPod, environmentOf, loseVolume, SECRET, setOf, startPod, waitForReadiness } from './pods.ts';

const WITH_SECRET = ['--cluster-secret', SECRET];
const [main, second] = [new Cluster(WITH_SECRET), new Cluster(WITH_SECRET)];
const SHARDS = Object.entries({ main, s2: second });
/** In the lowest and in the highest third of the slots. */
const KEYS = ['b', 'a'];

const firstOf = (cluster: Cluster): NodeProcess => cluster.nodes[0]!;
const run = (...args: string[]): Promise<string> =>
  kvorum(...args, '--url', urlOf(firstOf(main)), ...WITH_SECRET);

async function allRespond(cluster: Cluster, pattern: RegExp): Promise<void> {
  for (const pod of cluster.nodes) await waitForReadiness(cluster, pod, pattern);
}

function command(cluster: Cluster, ...args: string[]): Promise<object> {
  const send = (): Promise<Response> => cluster.request(firstOf(cluster), 'POST /v1/command', args);
  return waitFor(`${args.join(' ')} to succeed`, () => jsonOf<object>(send()));
}

async function expectKeys(): Promise<void> {
  for (const [, cluster] of SHARDS) {
    await allRespond(cluster, /^200/);
    for (const key of KEYS) expect(await command(cluster, 'GET', key)).toEqual({ result: 'kept' });
  }
}

beforeAll(async () => {
  for (const [name, cluster] of SHARDS)
    while (cluster.nodes.length < setOf(name).spec.replicas) await addPod(cluster, setOf(name));
});
afterAll(() => Promise.all([main.stop(), second.stop()]));

test('the pods of a new shard are not ready until it has been added', async () => {
  for (const [, cluster] of SHARDS) for (const pod of cluster.nodes) startPod(cluster, pod);
  await allRespond(main, /^200/);
  await allRespond(second, /^503.*kvorum shard add/);
  for (const key of KEYS) await command(main, 'SET', key, 'kept');
  await command(main, 'CONFIG', 'SET', 'cross-slot-requests', 'no');
  await run('shard', 'add', 's2', urlOf(firstOf(second)));
  await run('shard', 'move', '8192-16383', 's2');
  await expectKeys();
});

test('one restore for each shard brings back a cluster that has lost all volumes', async () => {
  const backup = join(folder(), 'monday');
  await run('backup', backup);
  for (const [, cluster] of SHARDS) for (const pod of cluster.nodes) await loseVolume(cluster, pod);
  for (const [name, cluster] of SHARDS.toReversed()) {
    const pod = firstOf(cluster);
    const directory = environmentOf(cluster, pod)['KVORUM_DATA_DIR']!;
    const place = ['--data-dir', directory, '--id', 'auto', '--http-url', urlOf(pod)];
    await kvorum('restore', backup, '--shard', name, '--main-url', urlOf(firstOf(main)), ...place);
    for (const each of cluster.nodes) startPod(cluster, each);
    if (cluster === second) await allRespond(second, /^503.*restored/);
  }
  await expectKeys();
});

test('the pods of a shard that has lost all volumes do not become ready', async () => {
  for (const pod of second.nodes) await loseVolume(second, pod);
  for (const pod of second.nodes) startPod(second, pod);
  await allRespond(second, /^503.*kvorum shard add/);
});
