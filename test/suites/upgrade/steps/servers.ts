/** The entries on the upgrade, on transactions and on servers. */
import { expect } from 'vitest';
import { request } from '../../../support/nodes/cluster.ts';
import { call, lines, send } from '../../../support/resp-client.ts';
import type { Release, Step, StepElsewhere } from './step.ts';

/** As JSON, each of these bytes takes six, which makes the value too long for a response of a small node. */
const LONG_VALUE = '\0'.repeat(3_000_000);

/** Runs a transaction whose second command fails, and expects that the first was applied. */
async function applyInPart(release: Release, fields: object): Promise<void> {
  await release.redis('DEL order');
  // oxlint-disable-next-line unicorn/no-thenable -- no function, so `await` leaves it alone
  const body = { ...fields, then: lines('SET order paid', 'LPUSH order item') };
  const response = await request(release.node, 'POST /v1/transaction', body);
  if (!response.ok) throw new Error(`${response.status} ${await response.text()}`);
  expect(await release.redis('GET order')).toBe('paid');
}

/** Reads a long list in a transaction that writes, and expects a reply to each of the two. */
async function readAndWrite({ node }: Release): Promise<void> {
  const reply = (await send(node, ...lines('MULTI', 'LRANGE jobs 0 -1', 'INCR reads', 'EXEC'))).at(-1);
  if (!Array.isArray(reply)) throw new Error(JSON.stringify(reply));
  expect(reply).toHaveLength(2);
}

function writesBesideLocalCommands(count: number): (release: Release) => Promise<string> {
  const local = Array.from({ length: count }, () => 'CLIENT ID');
  return (release) => release.redis('MULTI', 'SET order paid', ...local, 'EXEC');
}

export const SERVER_STEPS: readonly (Step | StepElsewhere)[] = [
  { entry: 'A rolling upgrade starts from', test: 'test/suites/upgrade/unsupported.test.ts' },
  { entry: 'Run `kvorum cluster finalize` as soon as', test: 'test/suites/upgrade/rolling.test.ts' },
  {
    entry: 'Make programs handle an error status',
    broken: [(release) => applyInPart(release, {}), /WRONGTYPE/],
    corrected: (release) => applyInPart(release, { mode: 'redis' }),
  },
  {
    entry: 'Handle an error from `EXEC`',
    given: async (release) => {
      await call(release.node, 'RPUSH', 'jobs', ...Array.from({ length: 6000 }, (_, at) => String(at)));
      await release.redis('CONFIG SET request-step-limit 1000000');
    },
    broken: [readAndWrite, /request-step-limit/],
    corrected: async (release) => {
      await release.redis('CONFIG SET request-step-limit 2600000000');
      await readAndWrite(release);
    },
  },
  {
    entry: 'Pop fewer elements',
    broken: [
      async (release) => {
        await call(release.node, 'RPUSH', 'jobs', LONG_VALUE);
        const response = await request(release.node, 'POST /v1/command', ['LPOP', 'jobs']);
        expect(await release.redis('LLEN jobs'), await response.text()).toBe('0');
      },
      /the reply would take/,
    ],
    corrected: async ({ node }) => expect(await call(node, 'LPOP', 'jobs')).toHaveLength(LONG_VALUE.length),
  },
  {
    entry: 'Put at most 256 local commands',
    broken: [writesBesideLocalCommands(257), /256/],
    corrected: writesBesideLocalCommands(256),
    isFirst: true,
  },
  { entry: "Raise your clients' reply timeout", test: 'test/suites/upgrade/ioredis.slow.test.ts' },
  { entry: 'Make a [reverse proxy between nodes]', test: 'src/transport/channel.test.ts' },
  { entry: 'To start a node afresh', test: 'test/suites/integration/lost-disk.test.ts' },
  { entry: 'After you empty a backup location', test: 'src/server/backup/schedule.test.ts' },
  { entry: 'Unset `AWS_PROFILE`', test: 'src/backup/s3/credentials.test.ts' },
  { entry: 'Event ids end in', test: 'src/client/cluster/users.test.ts' },
  {
    entry: 'An empty `KVORUM_` variable is an error',
    broken: [(release) => release.serve({ KVORUM_CLUSTER_SECRET: '' }), /KVORUM_CLUSTER_SECRET/],
    corrected: (release) => release.serve({}),
    isFirst: true,
  },
  { entry: 'If you finalize after June 2028', test: 'src/store/commands/lock-protection.test.ts' },
  { entry: 'Compose and the chart now write', test: 'test/suites/system/kubernetes/helm-chart.test.ts' },
];
