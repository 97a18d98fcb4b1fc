/**
 * Checks that one node's failure or maintenance loses no jobs, hides no loss of messages and stops no writes,
 * however many clients there are. Each event (`events.ts`) hits the leader and a follower, in a round of its
 * own (`round.ts`).
 */
import { keySlot } from '../../../../src/store/slots/slot.ts';
import { MAIN } from '../../../support/build.ts';
import { caughtUp } from '../../../support/faults/machines.ts';
import type { Processes } from '../../../support/faults/processes.ts';
import { type Cluster, isReady, type NodeProcess } from '../../../support/nodes/cluster.ts';
import { SoakError } from '../../../support/soak.ts';
import { until } from '../../../support/wait.ts';
import type { Soak, SoakWorkload } from '../../run.ts';
import { type CrowdEvent, EVENTS, FINALIZE, UPGRADE } from './events.ts';
import { missedAtRedis } from './redis.ts';
import { fillShard, Round } from './round.ts';

const ROLES = ['follower', 'leader'];

export interface CrowdOptions {
  /** Names from `EVENTS`, separated by commas, or `all`, or `upgrade`. */
  readonly events: string;
  /** Roles, separated by commas. An upgrade prefers the nodes that have the first. */
  readonly at: string;
  readonly shards: number;
  readonly dist: string;
}

interface Step {
  readonly name: string;
  readonly event: CrowdEvent;
  readonly cluster: Cluster;
  readonly role: string;
  /** The event hits the first of these that has the role, or else the first. */
  readonly candidates: readonly NodeProcess[];
}

export function crowd({ events, at, shards, dist }: CrowdOptions): SoakWorkload {
  const isUpgrade = events === 'upgrade';
  if (isUpgrade && dist === '') throw new SoakError('--events upgrade needs --dist, the build to start from');
  const names = isUpgrade ? [] : select('--events', events, Object.keys(EVENTS));
  const roles = select('--at', at, ROLES);
  return {
    defaults: { faults: '' },
    nodes: {
      clusters: shards,
      installed: shards === 1,
      args: ['--cluster-enabled', 'no'],
      direct: !names.includes('partition'),
    },
    run: (soak) =>
      run(soak, isUpgrade ? rollingUpgrade(soak.machines, roles[0]!) : cross(soak, names, roles)),
  };
}

function select(flag: string, list: string, known: readonly string[]): readonly string[] {
  const words = list === 'all' ? known : list.split(',');
  const unknown = words.find((word) => !known.includes(word));
  if (unknown !== undefined)
    throw new SoakError(`${flag}: '${unknown}' is not one of all, ${known.join(', ')}`);
  return words;
}

/** Completes the cross once, and repeats it while there is time. The shards take turns. */
function* cross(
  { machines, options }: Soak,
  names: readonly string[],
  roles: readonly string[],
): Generator<Step> {
  const endsAt = performance.now() + options.minutes * 60_000;
  for (let pass = 0; ; pass++)
    for (const [at, name] of names.entries())
      for (const role of roles) {
        if (pass >= options.rounds && performance.now() > endsAt) return;
        const cluster = machines.clusters[(options.seed + pass + at) % machines.clusters.length]!;
        yield { name, event: EVENTS[name]!, cluster, role, candidates: cluster.nodes };
      }
}

/** The steps of docs/operations/upgrading.md. */
function* rollingUpgrade({ clusters }: Processes, role: string): Generator<Step> {
  for (const cluster of clusters) {
    const outdated = () => cluster.nodes.filter(({ main }) => main !== MAIN);
    while (outdated().length > 0)
      yield { name: 'upgrade', event: UPGRADE, cluster, role, candidates: outdated() };
  }
  yield { name: 'finalize', event: FINALIZE, cluster: clusters[0]!, role, candidates: clusters[0]!.nodes };
}

async function run(soak: Soak, steps: Iterable<Step>): Promise<number> {
  const { machines } = soak;
  const tags = await assignTags(machines);
  for (const [cluster, tag] of tags) await fillShard(cluster, tag);
  const failed: string[] = [];
  console.log(
    row('event', 'jobs', 'excused', 'lost', 'pause (ms)', 'connections', 'messages', 'missed', 'at Redis'),
  );
  const atRedis = new Map<string, number | null>();
  for (const { name, event, cluster, role, candidates } of steps) {
    for (const node of machines.all) await until(`${node.id} to be ready`, () => isReady(node));
    for (const { nodes } of machines.clusters) await caughtUp(nodes);
    const leader = await cluster.leader();
    const roleOf = (node: NodeProcess) => (node === leader ? 'leader' : 'follower');
    const node = candidates.find((each) => roleOf(each) === role) ?? candidates[0]!;
    const title = `${name} at ${roleOf(node)} ${node.id}`;
    const begin: CrowdEvent['begin'] = (target) => {
      soak.options.say(`${new Date().toISOString()} ${title}`);
      return event.begin(target);
    };
    const result = await new Round({ machines, cluster, node }, { ...event, begin }, tags, soak.round).run();
    if (!atRedis.has(name)) atRedis.set(name, await missedAtRedis(name));
    const { jobs, excused, lost, pauseMs, connections, messages, missed } = result;
    console.log(
      row(title, jobs, excused, lost, pauseMs, connections, messages, missed, atRedis.get(name) ?? '-'),
    );
    for (const violation of result.violations) console.log(`  ${violation}`);
    if (result.violations.length > 0) failed.push(title);
    machines.checkNoExit();
    soak.verified += jobs + messages;
    soak.round += 1;
  }
  if (failed.length > 0) throw new Error(`these events have failed: ${failed.join(', ')}`);
  return soak.verified;
}

/** Gives each shard the slot of a hash tag, and returns the tags. */
async function assignTags({ sharded }: Processes): Promise<Map<Cluster, string>> {
  const names = [...sharded.shards.keys()];
  for (const name of names.slice(1)) await sharded.move(`${keySlot(name)}`, name);
  return new Map(Array.from(sharded.shards, ([name, cluster]) => [cluster, `{${name}}`]));
}

function row(title: string, ...cells: readonly (string | number)[]): string {
  return title.padEnd(28) + cells.map((cell) => `${cell}`.padStart(12)).join('');
}
