/** CLIENT LIST and client ids on the installed cluster, whose nodes act as one Redis server. */
import { expect, onTestFinished, test } from 'vitest';
import { type NodeProcess, request } from '../../support/nodes/cluster.ts';
import { connectTo, startInstalled, suiteInstalled } from '../../support/resources.ts';
import { call, lines, plain, send } from '../../support/resp-client.ts';
import { until } from '../../support/wait.ts';

const shared = suiteInstalled();

/** Connects a client that has the name of its node. */
async function addWorker(node: NodeProcess) {
  const client = await connectTo(node);
  await client.call('CLIENT', 'SETNAME', `worker-${node.id}`);
  return { client, id: await client.call<number>('CLIENT', 'ID') };
}

async function workersAt(node: NodeProcess): Promise<string[]> {
  const list = await call<string>(node, 'CLIENT', 'LIST');
  return Array.from(list.matchAll(/ name=worker-(\S+)/g), ([, id]) => id!).sort();
}

test('every node lists each named client once, and so does the console', async () => {
  for (const node of shared.nodes) await addWorker(node);
  for (const node of shared.nodes) expect(await workersAt(node)).toEqual(['n1', 'n2', 'n3']);
  const [node] = shared.nodes;
  for (const [view, body] of [
    ['clients', { order: 'Oldest', text: 'worker-' }],
    ['local', { args: ['CLIENT', 'LIST'] }],
  ] as const) {
    const response = await request(node!, `POST /v1/console/${view}`, body, {
      secret: node!.credentials!.password,
    });
    expect((await response.text()).match(/worker-n\d/g)).toHaveLength(3);
  }
});

test('an id names no other client, at another node or after a restart', async () => {
  const cluster = await startInstalled();
  const node = await cluster.follower();
  const { id } = await addWorker(node);
  expect(String(id)).toMatch(/^\d{14}$/);
  await cluster.restart(node);
  // The neighbours stand for connections that are opened a little earlier or later.
  const ids = Array.from({ length: 41 }, (_, at) => id - 20 + at).join(' ');
  for (const each of cluster.nodes) {
    await addWorker(each);
    const requests = lines(
      `CLIENT KILL ID ${ids}`,
      `CLIENT LIST ID ${ids}`,
      `CLIENT UNBLOCK ${id}`,
      `CLIENT TRACKING ON REDIRECT ${id}`,
    );
    expect((await send(each, ...requests)).map(plain)).toEqual([
      0,
      '',
      0,
      expect.stringContaining('not exist'),
    ]);
  }
});

test.for(['SIGSTOP', 'SIGKILL'] as const)('the clients of a node disappear after %s', async (signal) => {
  const cluster = await startInstalled();
  for (const node of cluster.nodes) await addWorker(node);
  const victim = await cluster.follower();
  const others = cluster.nodes.filter((node) => node !== victim);
  for (const node of others) expect(await workersAt(node)).toHaveLength(3);
  onTestFinished(() => void victim.process?.kill('SIGCONT'));
  if (signal === 'SIGKILL') await cluster.kill(victim);
  else victim.process!.kill(signal);
  for (const node of others) {
    await until('the node to count as down', async () => !(await workersAt(node)).includes(victim.id));
    expect(await workersAt(node)).toEqual(others.map(({ id }) => id));
  }
});
