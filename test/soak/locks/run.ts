/**
 * Client processes compete for locks in a cluster of two shards, while nodes and clients suffer faults and
 * the locks migrate. This process also reads the locks all the time. At the end, every client must finish,
 * all leases must end together with their keys and locks, and the history must pass `checker.ts`.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { inspect, isDeepStrictEqual } from 'node:util';
import type { Soak, SoakWorkload } from '../run.ts';
import { hasExited } from '../../support/processes.ts';
import { call } from '../../support/resp-client.ts';
import { until } from '../../support/wait.ts';
import { checkLocks, describeViolation } from './checker.ts';
import { ClientProcesses, LOCKS } from './client-processes.ts';
import { machineTime } from './machine.ts';
import { REGISTRY, stateOf } from './protocol.ts';
import { RespConnection } from './resp-connection.ts';

const CLIENTS = ['connect', 'connect', 'connect', 'resp'] as const;
const READ_INTERVAL_MS = 40;
const CHECK_INTERVAL_MS = 2000;
const VIOLATIONS_SHOWN = 5;

export const locks: SoakWorkload = {
  defaults: { faults: 'kill,pause,partition,clock,migration' },
  // RESP clients meet both redirects and proxies.
  nodes: { clusters: 2, settings: (id) => ({ KVORUM_PROXY: `${id === 'n1' || id === 'n4'}` }) },
  migratedKeys: LOCKS.map(({ name }) => name),
  async run(soak) {
    const clients = new ClientProcesses(soak);
    const problems: string[] = [];
    const killClients = () => Promise.all([...clients.all].map((client) => clients.kill(client)));
    try {
      await soak.injector.rebalance();
      for (const kind of CLIENTS) await clients.start(kind);
      const grants = new Set<string>();
      const observers = LOCKS.map(({ name }) => observe(soak, clients, name, grants));
      const activities = [clients.disturb(), continueUntilContended(soak, clients), ...observers];
      await soak.underFaults(() => clients.check() && grants.size, ...activities);
      await finish(soak, clients);
    } catch (error) {
      problems.push(inspect(error));
      await killClients();
    }
    const { violations, counts } = checkLocks(clients.history());
    await killClients();
    for (const [name, count] of Object.entries(counts)) soak.count(name, count);
    problems.push(...violations.slice(0, VIOLATIONS_SHOWN).map(describeViolation));
    if (problems.length === 0) return counts.grants + counts.acceptedWrites;
    const reads = clients.events.map((event) => `${JSON.stringify(event)}\n`);
    writeFileSync(join(clients.root, 'reads.jsonl'), reads.join(''));
    throw new Error([...problems, `${violations.length} violations`].join('\n'));
  },
};

/** On a slow machine, the faults can take up the whole time of a short run. */
async function continueUntilContended(soak: Soak, clients: ClientProcesses): Promise<void> {
  let isContended = false;
  soak.isComplete = () => isContended;
  while (!isContended && (await soak.pause(CHECK_INTERVAL_MS))) {
    const { handoffs, acceptedWrites } = checkLocks(clients.history()).counts;
    isContended = handoffs > 0 && acceptedWrites > 0;
  }
}

async function observe(soak: Soak, clients: ClientProcesses, lock: string, grants: Set<string>) {
  const connection = new RespConnection(soak.machines.all.map(({ port }) => port));
  for (; soak.isRunning; await sleep(READ_INTERVAL_MS)) {
    const sentAt = machineTime();
    const outcome = await connection.send([['KVORUM.LOCKINFO', lock]], 1000);
    if (outcome.kind === 'error') throw new Error(`KVORUM.LOCKINFO ${lock}: ${outcome.text}`);
    if (outcome.kind !== 'reply') continue;
    const state = stateOf(outcome.reply);
    clients.events.push({ type: 'state', sentAt, at: machineTime(), lock, ...state });
    for (const { token } of state.holders) grants.add(`${lock} ${token}`);
  }
  connection.close();
}

async function finish({ machines: { sharded } }: Soak, clients: ClientProcesses): Promise<void> {
  for (const { program } of clients.all) program.child.stdin.on('error', () => {}).end('\n');
  await until('every client to finish', () => {
    return clients.check() && clients.all.every(({ program }) => hasExited(program.child));
  });
  for (const shard of sharded.shards.keys())
    for (const command of [['KVORUM.LEASE', 'LIST'], ['KVORUM.LOCKS'], ['KEYS', `${REGISTRY}*`]])
      await until(`an empty reply to ${command.join(' ')} in ${shard}`, async () =>
        isDeepStrictEqual(await call(await sharded.leader(shard), ...command), []),
      );
}
