/** Decides, without any I/O, what a run changes in the cluster and which of that needs consent. */
import { CommandError } from '../../common/command-error.ts';
import { heapOf } from '../../memory/process-memory.ts';
import type { ClusterView } from '../../server/engine/status-view.ts';
import { sizeOf } from '../../server/health/alarms.ts';
import { nodeNameOf } from '../../server/node-name.ts';
import type { MemberStatus } from '../../server/status.ts';
import { valueIn } from '../init/directives.ts';
import type { NodeFiles } from '../init/generate.ts';
import type { Question, Topic } from './consent.ts';
import type { Differences, Statuses } from './live-cluster.ts';
import { describeMinority, keepsMajority } from './majority.ts';
import { dataBytesFitting, memoryOf, type MemoryUse } from './memory-fit.ts';
import type { DesiredNode } from './source.ts';
import type { Transition } from './stages.ts';
import type { SurveyedNode } from './survey.ts';

export interface Facts {
  readonly nodes: readonly SurveyedNode[];
  readonly skipped: readonly DesiredNode[];
  /** The machines that have never had the secrets of this existing cluster. */
  readonly newMachines: readonly SurveyedNode[];
  /** Whether a node that is serving has to restart. */
  readonly restartsVoter: boolean;
  readonly transition: Pick<Transition, 'replacesSecret' | 'hasNewIssuer'>;
  readonly statuses: Statuses;
  /** `null` without a leader. */
  readonly view: ClusterView | null;
  /** `null` if the leader's release is too old to compare them. */
  readonly differences: Differences | null;
  /** That of the serving node with the smallest heap; `null` if there is none. */
  readonly memory: MemoryUse | null;
}

export interface ChangePlan {
  /** The changes of the cluster that need no consent. */
  readonly steps: readonly string[];
  /** Those that can stop the run come first. */
  readonly questions: readonly Question[];
  /** Made before the rollout, because each node would otherwise accept only the password of its start. */
  readonly earlyChanges: Differences;
}

/** The settings that decide how clients connect, each with the one without which it has no such clients. */
const CLIENT_SETTINGS = {
  port: 'port',
  'tls-port': 'port',
  'cluster-enabled': 'port',
  'tls-allow-plain': 'tls-allow-plain',
  'tls-cert-users': 'tls-cert-users',
  'sentinel-port': 'sentinel-port',
  'sentinel-name': 'sentinel-port',
  'sentinel-password': 'sentinel-port',
};

/** Throws a {@link CommandError} if no consent could make the change safe. */
export function planChanges(facts: Facts): ChangePlan {
  const { nodes, view, transition } = facts;
  const changesPassword = changes(nodes, (files) => files['password']?.trim());
  const obstacle = obstacleOf(facts, changesPassword);
  if (obstacle !== null) throw new CommandError(obstacle);

  const differences = facts.differences ?? [];
  const earlyChanges = differences.filter(({ change }) => changesPassword && change === 'password');
  const unasked = [...earlyChanges, ...updatesIn(differences)];
  const surplus = view === null ? [] : surplusVoters(view, facts);
  const replaced = surplus.filter(
    ({ id, connected }) => !connected && nodes.some(({ name }) => name === nodeNameOf(id)),
  );
  const about = (topic: Topic, effects: readonly string[]): Question => ({ topic, effects });
  return {
    earlyChanges,
    steps: [
      ...unasked.map(({ action }) => action),
      ...replaced.map((voter) => `replace the voter ${labelOf(voter)}, which is down`),
    ],
    questions: [
      about(
        'eviction',
        nodes.flatMap((node) => evictionOn(node, facts)),
      ),
      about('downtime', downtimeOf(facts)),
      about(
        'newCa',
        transition.hasNewIssuer
          ? [
              'the certificates are from a new CA, which locks out every client and load balancer without the current operator/ca.crt',
            ]
          : [],
      ),
      ...facts.newMachines.map(({ name, host, installed }) =>
        about('newMachine', [
          `${host} (${installed.hostname}) is a new machine: as ${name}, it gets the secrets and all data`,
        ]),
      ),
      about('clients', lockoutsOf(nodes)),
      about('overcommit', nodes.flatMap(overcommitOn)),
      ...surplus.filter((voter) => !replaced.includes(voter)).map(questionOnVoter),
      questionOnDifferences(differences.filter((each) => !unasked.includes(each))),
    ].filter(({ effects }) => effects.length > 0),
  };
}

/** A password that the machines already had, and that the cluster lacks, was revoked. So it is no update. */
export function updatesIn(differences: Differences): Differences {
  return differences.filter(({ change }) => change === 'update');
}

/** One question covers all, because some of them alone would lock everyone out. */
export function questionOnDifferences(differences: Differences): Question {
  return { topic: 'replicated', effects: differences.map(({ action }) => action) };
}

export function questionOnVoter(voter: MemberStatus): Question {
  return { topic: 'voter', effects: [`remove the voter ${labelOf(voter)} permanently`] };
}

export function labelOf({ id, url }: MemberStatus): string {
  return `${nodeNameOf(id)} at ${url}`;
}

/**
 * Returns the voters that are on no machine of the folder. Learners, such as read replicas, are left alone.
 */
export function surplusVoters(
  { members, configuration }: ClusterView,
  { nodes, skipped }: Pick<Facts, 'nodes' | 'skipped'>,
): MemberStatus[] {
  return configuration.voters.flatMap(({ id, url }) =>
    nodes.some((node) => node.url === url || node.installed.identity?.nodeId === id) ||
    isAmong(skipped, { id, url })
      ? []
      : members.flatMap((member) => (member.id === id ? { ...member, url } : [])),
  );
}

/** Whether a machine has a value, and the folder has another one or none. */
export function changes(
  nodes: readonly SurveyedNode[],
  valueOf: (files: NodeFiles) => string | null | undefined,
): boolean {
  return nodes.some(
    ({ files, installed }) => (valueOf(installed.files) ?? valueOf(files)) !== valueOf(files),
  );
}

export function isSharded(statuses: Statuses): boolean {
  return [...statuses.values()].some(({ shard }) => shard !== undefined);
}

function isAmong(nodes: readonly DesiredNode[], { id, url }: Pick<MemberStatus, 'id' | 'url'>): boolean {
  return nodes.some((node) => node.url === url || node.name === nodeNameOf(id));
}

function obstacleOf(
  { nodes, view, statuses, transition, differences }: Facts,
  changesPassword: boolean,
): string | null {
  const removed = nodes.find(({ installed }) =>
    view?.configuration.removed.some((id) => id === installed.identity?.nodeId),
  );
  if (removed !== undefined)
    return `${removed.name} was removed from the cluster; to add it again, stop it and move its data directory away`;
  if (changesPassword && differences === null)
    return 'changing the password needs release 0.8.0; upgrade with the old password first';
  const hasOtherNodes =
    isSharded(statuses) ||
    [...statuses.values()].some(
      ({ members }) => members.filter(({ connected }) => connected).length > statuses.size,
    );
  return transition.replacesSecret && hasOtherNodes
    ? 'the new cluster secret would cut off the nodes that this run does not change; keep the old secret on a second line until they have the new one'
    : null;
}

/** The run starts its own nodes that are down before it stops another. */
function downtimeOf({ nodes, skipped, view, restartsVoter }: Facts): string[] {
  const others = view?.members.filter((member) => member.role !== 'learner' && isAmong(skipped, member));
  const down = others?.flatMap(({ id, connected }) => (connected ? [] : id)) ?? [];
  const voters = nodes.length + (others ?? skipped).length;
  return !restartsVoter || keepsMajority(voters, voters - down.length - 1)
    ? []
    : [`the cluster is down while a node restarts, because ${describeMinority(down)}`];
}

/** The cluster itself keeps out a new node that is too small. */
function evictionOn(
  { name, files, installed }: SurveyedNode,
  { memory, statuses, differences }: Facts,
): string[] {
  const [before, after] = [
    memoryOf(installed.files, installed.memoryBytes),
    memoryOf(files, installed.memoryBytes),
  ];
  const isLowered = after < before || statuses.get(name)?.file?.changed.includes('memory') === true;
  if (installed.identity === null || !isLowered) return [];
  const mayBeSet = (setting: string): boolean =>
    [files, installed.files].some((each) => valueIn(each['kvorum.conf'], setting) !== null) ||
    differences?.some(({ text }) => text.startsWith(`${setting} `)) === true;
  const subject = `with ${sizeOf(after)} of memory, ${name}`;
  if (memory === null)
    return mayBeSet('maxmemory-policy')
      ? [`${subject} may evict keys; no node is serving, so the size of the data is unknown`]
      : [];
  // The smallest node already sets the limit, unless the cluster has found it too small.
  const hasUndersized = [...statuses.values()].some(({ alarms }) =>
    alarms?.some((alarm) => alarm.name === 'member-too-small'),
  );
  if (heapOf(after) >= memory.heapBytes && !hasUndersized) return [];
  const fitting = dataBytesFitting(after, memory, mayBeSet('maxmemory'));
  return memory.dataBytes <= fitting
    ? []
    : [
        `${subject} holds about ${sizeOf(fitting)} of data, but there are ${sizeOf(memory.dataBytes)}: keys would be evicted, or writes rejected`,
      ];
}

function overcommitOn({ name, files, installed }: SurveyedNode): string[] {
  const { memoryBytes } = installed;
  const wanted = memoryOf(files, memoryBytes);
  return wanted > memoryBytes && wanted !== memoryOf(installed.files, memoryBytes)
    ? [
        `${name} may use ${sizeOf(wanted)} of memory, but its machine has ${sizeOf(memoryBytes)}: the system would kill the node before it is full`,
      ]
    : [];
}

function lockoutsOf(nodes: readonly SurveyedNode[]): string[] {
  const valueOf = (files: NodeFiles, name: string): string | null =>
    valueIn(files['kvorum.conf'], name) ?? valueIn(files['node.conf'], name) ?? files[name]?.trim() ?? null;
  return Object.entries(CLIENT_SETTINGS).flatMap(([name, required]) =>
    changes(nodes, (files) => valueOf(files, required) && (valueOf(files, name) ?? ''))
      ? `${name} changes, which locks out the clients that rely on its old value`
      : [],
  );
}
