/**
 * `kvorum apply` brings a cluster to the state in the operator's folder:
 *
 * 1. Generate and validate the nodes' files (`source.ts`), and read the machines (`survey.ts`).
 * 2. Let `install.sh` validate them on every machine, and show the differences (`preflight.ts`).
 * 3. Install them on one machine at a time (`rollout.ts`), in stages if nodes must accept two credentials
 *    meanwhile (`stages.ts`).
 * 4. Change the members (`members.ts`), and the replicated settings and users (`replicated.ts`).
 *
 * It keeps no state. Every run derives its steps from the machines, so it also finishes an interrupted one.
 */
import { CommandError } from '../../common/command-error.ts';
import { readDuration, readFlag } from '../../server/config/values.ts';
import { nodeNameOf } from '../../server/node-name.ts';
import { readTimestamp } from '../backup/timestamp.ts';
import { valueIn } from '../init/directives.ts';
import { HAPROXY_FILE } from '../init/generate.ts';
import { finalize } from '../shard/finalize.ts';
import { throwCommandError } from '../system-error.ts';
import { say } from '../visible.ts';
import type { ApplyFlags } from './flags.ts';
import { LiveCluster, waitUntilClear } from './live-cluster.ts';
import { Members } from './members.ts';
import {
  checkCredentials,
  checkMachines,
  checkReachable,
  isSharded,
  rejectOutdatedFolder,
  show,
  type Statuses,
  statusesOf,
} from './preflight.ts';
import { ReplicatedState } from './replicated.ts';
import { chooseCopy, restoreCopy } from './restore.ts';
import { Rollout } from './rollout.ts';
import { readSource } from './source.ts';
import { planTransition } from './stages.ts';
import { survey, type SurveyedNode } from './survey.ts';

/** A cluster that has no leader for this long is down, and not in an election. */
const LEADERLESS_MS = 5000;

export async function apply(flags: ApplyFlags): Promise<void> {
  const change = await prepare(flags).catch(throwCommandError).catch(withAdvice('No node was changed.'));
  if (!flags.dryRun) await change();
}

/** Validates and shows everything. Returns the function that makes the changes. */
async function prepare(flags: ApplyFlags): Promise<() => Promise<void>> {
  const { restore, prune = false, allowDowntime: allowsDowntime = false } = flags;
  const timeoutMs = readFlag('--timeout', flags.timeout, readDuration);
  const until = flags.until === undefined ? null : readTimestamp(flags.until);
  if (until !== null && restore === undefined) throw new CommandError('--until needs --restore');
  const source = await readSource(flags);
  const nodes = await survey(source, flags);
  const transition = planTransition(nodes);
  const cluster = new LiveCluster(nodes, transition);
  if (nodes.some(({ found }) => found.isRunning && found.identity !== null))
    await waitUntilClear(async () => ((await cluster.view()) === null ? 'no leader' : null), LEADERLESS_MS);
  const statuses = await statusesOf(nodes);
  checkReachable(nodes, statuses);
  const checked = await checkMachines(nodes, statuses, flags);
  if (!flags.overwrite) rejectOutdatedFolder(source.folder, nodes);

  const skipped = source.nodes.filter(({ name }) => flags.skip?.includes(name));
  const members = new Members(cluster, nodes, skipped, prune);
  const replicated = new ReplicatedState(cluster, source.declared);
  const view = await cluster.view();
  if (view !== null) members.rejectRemoved(view);
  const differences = cluster.hasHadLeader ? await replicated.differences() : [];
  const surplus = view === null ? [] : members.surplus(view);
  if (view !== null && differences !== null)
    show('cluster', [
      ...differences.map(({ text }) => text),
      ...surplus.map(({ id, url }) => `the voter ${nodeNameOf(id)} at ${url} is only in the cluster`),
    ]);
  const changesPassword = changes(nodes, (files) => files['password']?.trim());
  if (changesPassword && differences === null)
    throw new CommandError('changing the password needs release 0.8.0; upgrade with the old password first');
  const restartsVoter = nodes.some(
    ({ name, found }) => found.isServing && checked.get(name)?.report.restarts,
  );
  if (restartsVoter && source.nodes.length < 3 && !allowsDowntime)
    throw new CommandError(
      'a cluster of fewer than three nodes is down while one restarts; pass --allow-downtime',
    );
  await checkCredentials(transition, statuses, flags);
  const clusterId = typeof restore === 'string' ? restore : null;
  // A new machine can list its backups only after its installation.
  const installed = nodes.filter(({ found }) => found.files['kvorum.conf'] !== undefined);
  if (flags.dryRun && restore !== undefined && installed.length > 0)
    await chooseCopy(installed, clusterId, until);

  const rollout = new Rollout({ nodes, cluster, members, checked, allowsDowntime, timeoutMs });
  const run = async (): Promise<void> => {
    // Otherwise, each node would accept only the password with which it has started.
    if (changesPassword)
      await replicated.resolve(differences?.filter(({ change }) => change === 'password') ?? []);
    await rollout.run(transition.stages);
    if (restore !== undefined) await restoreCopy(await chooseCopy(nodes, clusterId, until), until);
    for (const node of nodes) await rollout.awaitReady(node, node.files);
    await members.removeSurplus();
    // The folder is newer than a backup, and applications have its passwords.
    if (restore !== undefined)
      await replicated.resolve(
        (await replicated.differences())?.filter(({ change }) => change !== 'removal') ?? [],
      );
    const isComplete =
      (await replicated.apply(differences ?? [], prune)) && members.kept.size === 0 && skipped.length === 0;
    if (flags.finalize) await finalize(cluster.target, false, {});
    say(
      `Ready: ${nodes.map(({ name }) => name).join(', ')}.${isComplete ? ' The cluster matches the folder.' : ''}`,
    );
    if (changes(nodes, (files) => valueIn(files['node.conf'], 'peers')))
      say(
        `The addresses have changed: give your load balancer the new ${source.folder.pathOf(HAPROXY_FILE)}.`,
      );
    if (isSharded(statuses)) say('The nodes of the other shards were not changed or restarted.');
    if ((await cluster.view())?.upgrade)
      say('When you no longer need to return to the previous release, run kvorum apply --finalize.');
  };
  return () => run().catch(withAdvice(wayBack(statuses, flags)));
}

/** Whether a machine has another value than the folder. */
function changes(
  nodes: readonly SurveyedNode[],
  valueOf: (files: SurveyedNode['files']) => string | null | undefined,
): boolean {
  return nodes.some(({ files, found }) => (valueOf(found.files) ?? valueOf(files)) !== valueOf(files));
}

function wayBack(statuses: Statuses, { release }: ApplyFlags): string {
  const versions = Array.from(statuses.values(), ({ version }) => version);
  const [oldest] = versions.sort((one, other) => one.localeCompare(other, 'en', { numeric: true }));
  const again =
    'The remaining steps were not made. To continue, correct the cause and run the command again.';
  if (oldest === undefined) return again;
  return `${again} To go back, undo your edits and run kvorum apply${release === undefined ? '' : ` --release ${oldest}`}.`;
}

function withAdvice(advice: string): (error: unknown) => never {
  return (error) => {
    throw error instanceof CommandError ? new CommandError(`${error.message}\n${advice}`) : error;
  };
}
