/** What `kvorum apply` checks and shows before it changes any node. */
import { CommandError } from '../../common/command-error.ts';
import { directivesIn, valueIn } from '../init/directives.ts';
import type { Folder } from '../init/folder.ts';
import type { StatusReply } from '../node-report.ts';
import { say } from '../visible.ts';
import { confirm } from './confirm.ts';
import { describeChanges } from './file-changes.ts';
import type { ApplyFlags } from './flags.ts';
import { statusAt } from './live-cluster.ts';
import { archiveForNewMachines, checkDowngrade, readRelease } from './release.ts';
import { install } from './remote.ts';
import type { CheckedInstall } from './rollout.ts';
import { secretsOf, type Transition } from './stages.ts';
import type { SurveyedNode } from './survey.ts';

/** The status of each node that responds, by its name. */
export type Statuses = ReadonlyMap<string, StatusReply>;

export async function statusesOf(nodes: readonly SurveyedNode[]): Promise<Statuses> {
  const statuses = new Map<string, StatusReply>();
  for (const { name, found } of nodes) {
    const status = found.isRunning
      ? await statusAt(valueIn(found.files['node.conf'], 'http-url') ?? '')
      : null;
    if (status !== null) statuses.set(name, status);
  }
  return statuses;
}

/** A node may be unreachable because of an old address or an expired certificate, which the run replaces. */
export function checkReachable(nodes: readonly SurveyedNode[], statuses: Statuses): void {
  for (const { name, url, files, found } of nodes)
    if (
      found.isServing &&
      !statuses.has(name) &&
      ['node.crt', 'node.conf'].every((file) => found.files[file] === files[file])
    )
      throw new CommandError(
        `${name} is serving, but this machine gets no status from ${url}; check the firewall, and that the certificate has not expired`,
      );
}

/** Shows what would change on each machine. */
export async function checkMachines(
  nodes: readonly SurveyedNode[],
  statuses: Statuses,
  flags: ApplyFlags,
): Promise<Map<string, CheckedInstall>> {
  const given = flags.release === undefined ? null : readRelease(flags.release);
  const isNew = ({ found }: SurveyedNode): boolean => found.program === null;
  const forNew = given ?? (nodes.some(isNew) ? await archiveForNewMachines(nodes) : null);
  const bootstraps = flags.newCluster && nodes.every(({ found }) => found.identity === null);
  const checked = new Map<string, CheckedInstall>();
  for (const node of nodes) {
    const args = [
      ...(bootstraps ? ['--new-cluster'] : []),
      ...(flags.overwrite ? ['--overwrite'] : []),
      ...(flags.restart || statuses.get(node.name)?.file?.changed.length ? ['--restart'] : []),
    ];
    const release = isNew(node) ? forNew : given;
    const report = await (typeof release === 'string'
      ? install(node.host, node.files, [...args, '--check', '--release', release])
      : install(node.host, node.files, [...args, '--check'], release));
    if (report.release !== null) {
      for (const status of statuses.values()) checkDowngrade(report.release, status);
      args.push('--release', report.release);
    }
    show(`${node.name} (${node.host})`, describeChanges(node, report));
    checked.set(node.name, { args, report });
  }
  if ([...checked.values()].some(({ report }) => report.edited.length > 0))
    throw new CommandError(
      "files on the machines have edits, which would be lost; make the same edits in the operator's folder, or pass --overwrite",
    );
  return checked;
}

/** An outdated copy of the folder would bring back users and passwords that were revoked. */
export function rejectOutdatedFolder(folder: Folder, nodes: readonly SurveyedNode[]): void {
  const settingsOf = (text: string | undefined): string => directivesIn(text).sort().join('\n');
  for (const { name, files, found } of nodes) {
    const matches = {
      'kvorum.conf': settingsOf(found.files['kvorum.conf']) === settingsOf(files['kvorum.conf']),
      password: found.files['password']?.trim() === files['password']?.trim(),
      // An interrupted rotation leaves two secrets.
      'cluster-secret': secretsOf(found.files).some((secret) => secretsOf(files).includes(secret)),
    };
    for (const [file, isMatch] of Object.entries(matches)) {
      const installed = found.files[file];
      if (!isMatch && installed !== undefined && !folder.hasGenerated(`${name}/${file}`, installed))
        throw new CommandError(
          `${name} got its ${file} from another copy of this folder, so this one may be outdated; use that copy, or pass --overwrite`,
        );
    }
  }
}

export async function checkCredentials(
  transition: Transition,
  statuses: Statuses,
  flags: ApplyFlags,
): Promise<void> {
  const isPartial =
    isSharded(statuses) ||
    [...statuses.values()].some(
      ({ members }) => members.filter(({ connected }) => connected).length > statuses.size,
    );
  if (transition.replacesSecret && isPartial)
    throw new CommandError(
      'the new cluster secret would cut off the nodes that this run does not change; keep the old secret on a second line until they have the new one',
    );
  if (!transition.hasNewIssuer || flags.newCa || flags.dryRun) return;
  if (
    !(await confirm(
      'The certificates are from a new CA. Do all clients and load balancers have operator/ca.crt?',
    ))
  )
    throw new CommandError(
      'the certificates are from a new CA; give operator/ca.crt to all clients and load balancers, and pass --new-ca',
    );
}

export function isSharded(statuses: Statuses): boolean {
  return [...statuses.values()].some(({ shard }) => shard !== undefined);
}

export function show(title: string, lines: readonly string[]): void {
  say(lines.length === 0 ? `${title}: no differences` : [`${title}:`, ...lines].join('\n  '));
}
