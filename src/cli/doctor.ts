/**
 * `kvorum doctor`: checks a running cluster, or a machine without a node, for conditions that will cause
 * problems later.
 */
import { connect } from 'node:net';
import { counted } from '../files/plurals.ts';
import { secretHeaders } from '../transport/node-request.ts';
import type { Config } from '../server/config/config.ts';
import { sizeText } from '../files/size-text.ts';
import { type Finding, finding } from '../server/health/finding.ts';
import { examineMachine } from '../server/health/machine.ts';
import { DOCTOR_PATH, type Examination } from '../server/http/doctor-route.ts';
import { hostOf, type HostPort, isLoopback } from '../server/addresses.ts';
import { nameOf } from '../resp-client/address.ts';
import { problemsOf } from './alarms.ts';
import { examineBackupKey } from './backup/key-check.ts';
import { askNode, type ClusterTarget, NodeFailure } from './target/http.ts';
import { columns } from './columns.ts';
import { exit } from './exit.ts';
import { nearestPath } from './nearest-path.ts';
import type { NodeReport } from './node-report.ts';
import { queryCluster } from './query-cluster.ts';
import { HEALTH, inShard, withNames } from './status.ts';
import { print } from './visible.ts';

const RESPONSE_TIMEOUT_MS = 20_000;
const CONNECT_MS_MAX = 2000;
/** Half of the clock skew that raises the alarm `clock-off`. */
const MAJORITY_SKEW_MS = 250;
/**
 * Maximum clock skew between a node and the machine that runs this command. It is larger than the limit
 * between nodes, because the measurement includes the latency of the response.
 */
const LOCAL_SKEW_MS = 2000;
/** Machines of the same type report slightly different memory sizes. */
const MEMORY_RATIO_MAX = 1.25;

interface Line extends Finding {
  readonly node: string;
  /** Missing if the finding is about all shards, or if only one shard is examined. */
  readonly shard?: string;
}

/** A member, with the result of its self-check if it returned one. */
export interface Examined {
  readonly report: NodeReport;
  /** Missing if only one shard is examined. */
  readonly shard?: string;
  readonly examination: Examination | null;
  readonly findings: readonly Finding[];
}

/** Checks the local machine. If the data directory does not exist, checks its nearest existing ancestor. */
export async function doctorOfMachine(config: Config, json: boolean): Promise<void> {
  const dataDir = nearestPath(config.dataDir);
  printFindings(about(dataDir, await examineMachine({ ...config, dataDir }, 0)), json);
  // A probe of a hung --backup-to would keep the process alive.
  await new Promise((flushed) => process.stdout.write('', flushed));
  exit(Number(process.exitCode));
}

/** `only`: the name of the one shard to examine. `keyFiles`: see `--backup-key`. */
export async function doctorOfCluster(
  { urls, secret }: ClusterTarget,
  json: boolean,
  only?: string,
  keyFiles: readonly string[] = [],
): Promise<void> {
  const cluster = await queryCluster(urls, only);
  if (cluster === null) {
    process.exitCode = HEALTH.error;
    return;
  }
  const lines: Line[] = [];
  const all: Examined[] = [];
  for (const { name, nodes } of cluster.shards) {
    const members: Examined[] = [];
    // One node at a time, so that the disk probes leave a majority of the disks free for the Raft log. Shards
    // may share their machines.
    for (const report of nodes) members.push(inShard(await examine(report, secret, keyFiles), name));
    const ofShard = [
      ...members.flatMap(({ report, findings }) => about(report.id, findings)),
      ...about('all', judgeCluster(members)),
    ];
    lines.push(...ofShard.map((line) => inShard(line, name)));
    all.push(...members);
  }
  if (cluster.summary !== null) {
    const { summaryFindings } = await import('./shard/summary-text.ts');
    lines.push(...about('all', [...judgeAcrossShards(all), ...summaryFindings(cluster.summary)]));
  }
  for (const { nodes, shard = null, level, message, remedy } of problemsOf(cluster))
    lines.push(
      inShard<Line>({ node: nodes.join() || 'all', topic: 'alarms', level, message, remedy }, shard),
    );
  const named = (text: string): string => (json ? text : withNames(text, cluster.shards));
  printFindings(
    lines.map((line) => ({ ...line, node: named(line.node), message: named(line.message) })),
    json,
  );
}

async function examine(
  report: NodeReport,
  secret: string | null,
  keyFiles: readonly string[],
): Promise<Examined> {
  const skipped = (why: string, remedy: string): Examined => ({
    report,
    examination: null,
    findings: [finding('members', `not examined: ${why}`, true, remedy)],
  });
  const remedy = `check that it is running, and that this machine can reach ${report.url}`;
  if (!report.reachable) return skipped(report.reason, remedy);
  const request = {
    method: 'GET',
    path: DOCTOR_PATH,
    headers: secretHeaders(secret),
    timeoutMs: RESPONSE_TIMEOUT_MS,
  } as const;
  const examination = await askNode<Examination>(report.url, request);
  if (examination instanceof NodeFailure) {
    const { reason, response } = examination;
    if (response === null) return skipped(reason, 'check whether its disk hangs');
    const login = 'pass --cluster-secret or, if there is none, the login of a user with all permissions';
    return skipped(reason, [401, 403].includes(response.status) ? login : remedy);
  }
  const findings = [
    ...examination.findings,
    judgeClock(report.status.clockOffsetMs, examination.now - Date.now()),
  ];
  if (report.client !== null) findings.push(await examineAddress(report.client, report.url, examination));
  if (report.status.backup?.writer === report.id)
    findings.push(...(await examineBackupKey(report.url, request.headers, keyFiles)));
  return { report, examination, findings };
}

export function judgeClock(toMajorityMs: number, toHereMs: number): Finding {
  const [majority, here] = [Math.abs(toMajorityMs), Math.abs(toHereMs)];
  return finding(
    'clock',
    `${majority} ms from the clocks of a majority, ${here} ms from this machine's`,
    majority >= MAJORITY_SKEW_MS || here >= LOCAL_SKEW_MS,
    'synchronize all clocks with NTP (chrony, systemd-timesyncd)',
  );
}

/** Tries to connect to the client address that the node announces in redirects. */
async function examineAddress(client: HostPort, url: string, { development }: Examination): Promise<Finding> {
  const sent = `clients are sent to ${nameOf(client)}`;
  const remedy =
    'unless all clients can reach the node there, set an address that they can reach with --announce';
  // This may be a port that the host publishes, which a container can't reach.
  if (isLoopback(client.host) && development) return finding('addresses', sent, false, remedy);
  if (isLoopback(client.host) && !isLoopback(hostOf(url)))
    return finding('addresses', `${sent}, which is each client's own machine`, true, remedy);
  const problem = await new Promise<string | null>((done) => {
    const socket = connect({ host: client.host, port: client.port, timeout: CONNECT_MS_MAX });
    const end = (reason: string | null): void => {
      socket.destroy();
      done(reason);
    };
    socket.on('connect', () => end(null)).on('timeout', () => end('timed out'));
    socket.on('error', (error: NodeJS.ErrnoException) => end(error.code ?? error.message));
  });
  const message = problem === null ? sent : `${sent}, which this machine can't reach (${problem})`;
  return finding('addresses', message, problem !== null, remedy);
}

/** Returns the findings that come from comparing the members of one shard. */
export function judgeCluster(members: readonly Examined[]): Finding[] {
  const reports = members.map(({ report }) => report);
  const voters = reports.filter(({ learner }) => !learner).length;
  const down = reports.filter(
    (report) => !report.learner && !report.reachable && report.seen === undefined,
  ).length;
  const spare = Math.max(0, Math.floor((voters - 1) / 2) - down);
  const findings = [
    finding(
      'members',
      `${spare} of ${voters} voters may fail`,
      spare === 0 || voters % 2 === 0,
      down > 0
        ? 'restart the voters that are down, and do not stop any others'
        : 'use three or five voters: see docs/operations/without-apply.md#membership',
    ),
    judgeVersions(reports),
  ];
  const nodes = examinationsOf(members);
  if (nodes.length > 0 && reports.every((report) => !report.reachable || report.status.backup === null))
    findings.push(
      finding(
        'backups',
        'there are no scheduled backups, so history and undo reach back only to the last snapshot',
        nodes.some(({ development }) => !development),
        'give all nodes --backup-to: see docs/operations/backup.md#scheduled-backups',
      ),
    );
  for (const together of Map.groupBy(nodes, ({ machine }) => machine).values()) {
    if (together.length === 1) continue;
    const voting = together.filter(({ learner }) => !learner);
    if (voting.length > 1)
      findings.push(
        finding(
          'members',
          `${idsOf(voting)} share a machine, and fail together`,
          voting.some(({ development }) => !development),
          'give each voter a machine of its own',
        ),
      );
    findings.push(judgeSharedMemory(together));
  }
  const sizes = nodes.map(({ memory }) => memory);
  if (nodes.length > 1 && Math.max(...sizes) > Math.min(...sizes) * MEMORY_RATIO_MAX) {
    const each = nodes.map(({ id, memory }) => `${id} ${sizeText(memory)}`).join(', ');
    findings.push(
      finding(
        'memory',
        `the smallest node limits the data of all: ${each}`,
        true,
        'give all nodes the same --memory',
      ),
    );
  }
  return findings;
}

/** Returns the findings that come from comparing the nodes of different shards. */
function judgeAcrossShards(all: readonly Examined[]): Finding[] {
  const named = all.map((node) => ({
    ...node,
    report: { ...node.report, id: `${node.shard}/${node.report.id}` },
  }));
  const machines = Array.from(Map.groupBy(examinationsOf(named), ({ machine }) => machine).values());
  const versions = judgeVersions(all.map(({ shard = '', report }) => ({ ...report, id: shard })));
  return [
    versions,
    ...machines
      .filter((nodes) => nodes.some(({ shard }) => shard !== nodes[0]?.shard))
      .map(judgeSharedMemory),
  ];
}

function examinationsOf(members: readonly Examined[]): (NodeReport & Examination & { shard?: string })[] {
  return members.flatMap(({ report, examination, shard = null }) =>
    examination === null ? [] : [inShard({ ...report, ...examination }, shard)],
  );
}

function judgeVersions(reports: readonly NodeReport[]): Finding {
  const releases = Map.groupBy(
    reports.filter((report) => report.reachable),
    ({ status }) => status.version,
  );
  return finding(
    'versions',
    Array.from(releases, ([version, nodes]) => `${version} on ${idsOf(nodes)}`).join('; ') || 'unknown',
    releases.size > 1,
    'finish the upgrade: see docs/operations/upgrading.md',
  );
}

/** `together`: the nodes of one machine. */
function judgeSharedMemory(together: readonly (NodeReport & Examination)[]): Finding {
  const taken = together.reduce((sum, { memory }) => sum + memory, 0);
  const there = together[0]?.machineMemory ?? 0;
  return finding(
    'memory',
    `${idsOf(together)} may use ${sizeText(taken)} of their machine's ${sizeText(there)}`,
    taken > there,
    'give each a smaller --memory',
  );
}

function idsOf(nodes: readonly { readonly id: string }[]): string {
  return [...new Set(nodes.map(({ id }) => id))].join(', ');
}

function about(node: string, findings: readonly Finding[]): Line[] {
  return findings.map((one) => ({ node, ...one }));
}

function printFindings(findings: readonly Line[], json: boolean): void {
  process.exitCode = Math.max(...findings.map(({ level }) => HEALTH[level]));
  const rows = findings.flatMap(({ shard, node, topic, level, message, remedy }) => [
    [
      level === 'ok' ? level : level.toUpperCase(),
      shard === undefined ? node : `${shard}/${node}`,
      topic,
      message,
    ],
    ...(remedy === undefined ? [] : [['', '', '', `What to do: ${remedy}`]]),
  ]);
  const { counts, text } = summaryOf(findings);
  print({ json }, { findings, summary: counts }, [...columns(rows), '', text]);
}

/** Counts the findings by level, and names the topics that need attention. */
export function summaryOf(findings: readonly Finding[]): {
  readonly counts: Readonly<Record<Finding['level'], number>>;
  readonly text: string;
} {
  const { ok = [], warning = [], error = [] } = Object.groupBy(findings, ({ level }) => level);
  const part = (found: readonly Finding[], noun: string): string[] => {
    const topics = [...new Set(found.map(({ topic }) => topic))].join(', ');
    return found.length === 0 ? [] : [`${counted(found.length, noun)} (${topics})`];
  };
  const problems = [...part(error, 'error'), ...part(warning, 'warning')].join(' and ') || 'no problems';
  return {
    counts: { ok: ok.length, warning: warning.length, error: error.length },
    text: `Summary: ${problems} in ${counted(findings.length, 'check')}`,
  };
}
