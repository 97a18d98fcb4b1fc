/**
 * A week of the installed cluster in minutes: only the intervals of the backups differ from the defaults.
 * Each node has its data and backups on one disk of the smallest size that the manual allows. A day of
 * backups does not fit there. No write may be rejected, and the backups must restore the data.
 *
 *   npm run soak -- week [--days 7] [--hour <seconds>] [--dist <another build>]
 *   npm run soak -- week --upgrade --dist <a build whose backups fill the disks> --days 1
 *
 * With `--upgrade`, that build first runs until it rejects writes, and this one replaces it node by node.
 * The soak needs root, and 4 GiB of memory for the disks.
 */
import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { MAIN, mainOf } from '../../support/build.ts';
import { isReady } from '../../support/nodes/cluster.ts';
import { call, RespClient } from '../../support/resp-client.ts';
import { destroyAfter, soak, SoakError } from '../../support/soak.ts';
import { isTransient, until } from '../../support/wait.ts';
import { backupsWritten, checkRestores } from './backups.ts';
import { ClusterOnDisks, enterMountNamespace } from './disks.ts';
import { Mix } from './mix.ts';

/** Just enough that 24 backups fill a disk, however few writes a slow machine manages between them. */
const DATA_MIB = 56;
/** Four times the data plus 1 GiB, and twice the data for backups. */
const DISK_MIB = 4 * DATA_MIB + 1024 + 2 * DATA_MIB;
const MIB_PER_HOUR = 2;
/**
 * On a slow machine, a day goes on until each node has written these, so that a week still fills the disks.
 */
const BACKUPS_PER_DAY_MIN = 3;
/** Only detects a hang. */
const HOURS_PER_DAY_MAX = 200;
const VISIT_INTERVAL_MS = 1000;
const NEVER_SHORT = 'the backups never ran short of space; raise --days or --hour';

let pagesWritten = 0;

/** Overwrites this much of the data with random bytes. Resolves to the first rejection. */
async function overwrite(cluster: ClusterOnDisks, mib: number): Promise<string | null> {
  const client = await RespClient.connect(await cluster.leader());
  try {
    for (let done = 0; done < mib; done++) {
      const key = `page:${pagesWritten++ % DATA_MIB}`;
      const reply = await client.call<string>('SET', key, randomBytes(2 ** 20).toString('latin1'));
      if (reply !== 'OK' && !isTransient(new Error(reply.slice(1)))) return reply;
    }
    return null;
  } finally {
    client.close();
  }
}

async function passHour(cluster: ClusterOnDisks, hourMs: number): Promise<string | null> {
  const mib = pagesWritten === 0 ? DATA_MIB : MIB_PER_HOUR;
  const [rejection] = await Promise.all([overwrite(cluster, mib), sleep(hourMs)]);
  cluster.checkNoExit();
  return rejection;
}

async function alarmsOf(cluster: ClusterOnDisks): Promise<string[]> {
  const all = await Promise.all(cluster.nodes.map((node) => cluster.status(node)));
  return all.flatMap((status) => status?.alarms?.map(({ name }) => name) ?? []);
}

function describeDisks(cluster: ClusterOnDisks): string {
  const free = cluster.nodes.map((node) => cluster.freeMibOf(node));
  return `${free.join(', ')} of ${DISK_MIB} MiB free; ${backupsWritten(cluster).join(', ')} backups written`;
}

async function fillAndUpgrade(cluster: ClusterOnDisks, hourMs: number): Promise<void> {
  let rejection: string | null = null;
  for (let hour = 0; rejection === null && hour < 7 * 24; hour++) rejection = await passHour(cluster, hourMs);
  if (rejection === null) throw new SoakError(NEVER_SHORT);
  console.log(`before the upgrade: ${rejection}\n${describeDisks(cluster)}`);
  for (const node of [...(await cluster.followers()), await cluster.leader()]) {
    await cluster.restart(Object.assign(node, { main: MAIN }), 'SIGTERM');
    await until(`${node.id} to be ready`, () => isReady(node));
    console.log(`${node.id} upgraded: ${describeDisks(cluster)}`);
  }
  await until('the disks to have space', async () => !(await alarmsOf(cluster)).includes('disk-nearly-full'));
  for (const node of cluster.nodes)
    await until(
      `${node.id} to accept writes`,
      async () => (await call(node, 'SET', 'upgraded', '1')) === 'OK',
    );
}

async function runDays(cluster: ClusterOnDisks, days: number, hourMs: number): Promise<void> {
  using mix = new Mix();
  await mix.start(cluster.nodes, VISIT_INTERVAL_MS);
  for (let day = 1; day <= days; day++) {
    const [alarms, before] = [new Set<string>(), backupsWritten(cluster)];
    const lacksBackups = (): boolean =>
      backupsWritten(cluster).some((count, at) => count < before[at]! + BACKUPS_PER_DAY_MIN);
    for (let hour = 0; hour < 24 || lacksBackups(); hour++) {
      if (hour > HOURS_PER_DAY_MAX) throw new SoakError('a node has stopped writing backups');
      const rejection = await passHour(cluster, hourMs);
      if (rejection !== null)
        throw new SoakError(`day ${day}, hour ${hour}: ${rejection}\n${describeDisks(cluster)}`);
      mix.check();
      for (const alarm of await alarmsOf(cluster)) alarms.add(alarm);
    }
    console.log(`day ${day}: ${describeDisks(cluster)}; alarms: ${[...alarms].join(', ') || 'none'}`);
    // Clients do not notice one full follower.
    if (alarms.has('disk-nearly-full')) throw new SoakError('a disk was full');
  }
  await mix.finish();
  console.log(`${mix.requests} requests, ${mix.interruptions} interruptions by elections`);
  // Slow backups cover the configured time with fewer files, so the alarm backup-retention may stay off.
  if (!cluster.nodes.some((node) => cluster.logOf(node).includes('removed the oldest backups')))
    throw new SoakError(NEVER_SHORT);
}

enterMountNamespace();
await soak({ days: 7, hour: 2, dist: '', upgrade: false }, async ({ days, hour, dist, upgrade }) => {
  if (upgrade && dist === '') throw new SoakError('--upgrade needs --dist, the build to start from');
  const intervals = ['--backup-every', `${hour}s`, '--backup-log-every', '1s'];
  const cluster = new ClusterOnDisks(DISK_MIB, intervals, mainOf(dist));
  await destroyAfter(cluster, async () => {
    await cluster.bootstrap();
    if (upgrade) await fillAndUpgrade(cluster, hour * 1000);
    await runDays(cluster, days, hour * 1000);
    await checkRestores(cluster);
  });
  console.log('week passed');
});
process.exit();
