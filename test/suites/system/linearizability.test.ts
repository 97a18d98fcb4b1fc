/**
 * Real nodes are killed and paused under client load. The history must be linearizable. It ends with a read
 * of every key, so a lost acknowledged write would violate linearizability.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFinished, test } from 'vitest';
import { Links } from '../../support/faults/links.ts';
import type { Cluster, NodeProcess } from '../../support/nodes/cluster.ts';
import { Workload } from '../../support/nodes/workload.ts';
import { emptyCluster, startProcessCluster } from '../../support/resources.ts';
import { call } from '../../support/resp-client.ts';

/** Longer than any election, so another node has long been the leader when the paused node resumes. */
const PAUSE_MS = 3000;
/** Shorter than any election timeout: the leader does not notice. */
const SHORT_PAUSE_MS = 300;
/** Writes acknowledged between two faults, so that each fault hits a cluster under load. */
const WRITES = 300;

/** Runs `faults` under load, then checks the clients' history. */
async function underLoad(
  args: readonly string[],
  faults: (cluster: Cluster, load: Workload) => Promise<void>,
  followerReaders = 0,
): Promise<void> {
  const cluster = await startProcessCluster(3, args);
  const load = Workload.start({ addresses: () => cluster.nodes, followerReaders });
  await load.progress(WRITES);
  await faults(cluster, load);
  await load.progress(WRITES);
  console.log(`${expect.getState().currentTestName}: ${await load.verify()}`);
}

/** Pauses a process, leaving its sockets open. Returns a function that resumes it. */
function freeze(node: NodeProcess): () => void {
  node.process!.kill('SIGSTOP');
  return () => node.process!.kill('SIGCONT');
}

/** Pauses the leader until another node has long replaced it. */
async function pauseLeader(leader: NodeProcess, load: Workload): Promise<void> {
  const resume = freeze(leader);
  await Promise.all([sleep(PAUSE_MS), load.progress(WRITES)]);
  resume();
  await load.progress(WRITES);
}

/** Restarts the node with an additional setting, and restarts leaders until this node is elected. */
async function leadWith(cluster: Cluster, node: NodeProcess, env: NodeJS.ProcessEnv): Promise<void> {
  node.env = env;
  await cluster.restart(node, 'SIGTERM');
  for (let leader = await cluster.leader(); leader !== node; leader = await cluster.leader()) {
    await cluster.restart(leader, 'SIGTERM');
  }
}

test('the history is linearizable when leaders are killed with unreplicated entries and then restarted', async () => {
  await underLoad(['--snapshot-entries', '500'], async (cluster, load) => {
    for (let round = 0; round < 2; round += 1) {
      const leader = await cluster.leader();
      const thaw = cluster.nodes.filter((node) => node !== leader).map(freeze);
      // Entries that the leader appends from now on exist on no other node.
      await sleep(SHORT_PAUSE_MS);
      await cluster.kill(leader);
      for (const resume of thaw) resume();
      await load.progress(WRITES);
      await cluster.launch(leader);
      await load.progress(WRITES);
    }
  });
});

test('the history is linearizable when a paused leader is deposed and resumes with requests queued', async () => {
  await underLoad([], async (cluster, load) => {
    await pauseLeader(await cluster.leader(), load);
    // This node has such a long election timeout that it still considers itself the leader when it resumes.
    const [slow] = cluster.nodes;
    await leadWith(cluster, slow!, { KVORUM_HEARTBEAT: '800' });
    await pauseLeader(slow!, load);
  });
});

test('the history is linearizable when followers are paused until the leader steps down, then receive its messages', async () => {
  await underLoad([], async (cluster, load) => {
    const leader = await cluster.leader();
    const thaw = cluster.nodes.filter((node) => node !== leader).map(freeze);
    await sleep(PAUSE_MS);
    for (const resume of thaw) resume();
    await load.progress(WRITES);
  });
});

test('the history is linearizable when all nodes are killed simultaneously', async () => {
  await underLoad(['--snapshot-entries', '500'], async (cluster, load) => {
    await cluster.killAll();
    await cluster.launchAll();
    await load.progress(WRITES);
  });
});

// Clients stay connected to an arbitrary node, while one leader is killed and the next one is paused.
test.each([
  ['clients read from followers', []],
  ['followers forward every request to the leader', ['--proxy']],
  ['followers serve reads and forward the other requests', ['--proxy', '--follower-reads']],
])('the history is linearizable when %s', async (_title, args) => {
  const faults = async (cluster: Cluster, load: Workload): Promise<void> => {
    const killed = await cluster.leader();
    await cluster.kill(killed);
    await load.progress(WRITES);
    await cluster.launch(killed);
    await load.progress(WRITES);
    await pauseLeader(await cluster.leader(), load);
  };
  await underLoad(['--snapshot-entries', '300', ...args], faults, 6);
});

test('the history is linearizable with a read lease, through partitions, suspensions, transfers and kills', {
  timeout: 240_000,
}, async () => {
  const [links, cluster] = [new Links(), emptyCluster(['--proxy', '--snapshot-entries', '500'])];
  onTestFinished(() => links.close());
  const suspended = new URL('../../support/faults/suspended-clock.ts', import.meta.url).href;
  for (const node of await cluster.addPeers(3, (each) => links.proxy(each)))
    node.env = { ...node.env, NODE_OPTIONS: `--import=${suspended}` };
  await cluster.launchAll();
  await expect
    .poll(async () => call(await cluster.leader(), 'CONFIG', 'SET', 'read-lease', '1s'), { timeout: 30_000 })
    .toBe('OK');
  const load = Workload.start({ addresses: () => cluster.nodes, followerReaders: 6 });
  const partition =
    (cut: (id: string) => void) =>
    async ({ id }: NodeProcess) => {
      cut(id);
      await Promise.all([sleep(PAUSE_MS), load.progress(WRITES)]);
      links.heal(id);
    };
  for (const fault of [
    partition((id) => links.sever(id)),
    partition((id) => links.hold(id, 'both')),
    (leader: NodeProcess) => pauseLeader(leader, load),
    (leader: NodeProcess) => cluster.restart(leader, 'SIGTERM'),
    (leader: NodeProcess) => cluster.restart(leader, 'SIGKILL'),
  ]) {
    await load.progress(WRITES);
    await fault(await cluster.leader());
  }
  await load.progress(WRITES);
  await load.verify();
});
