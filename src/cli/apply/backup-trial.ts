/**
 * Tries new settings for backups: a bucket from each machine before any change, with the probe of `kvorum
 * doctor`, and every location with the first round of the restarted node.
 */
import { isUrl } from '../../backup/location.ts';
import { CommandError } from '../../common/command-error.ts';
import type { Finding } from '../../server/health/finding.ts';
import { valueIn } from '../init/directives.ts';
import type { NodeFiles } from '../init/generate.ts';
import { shellWord } from '../shell-word.ts';
import { variablesOf } from '../target/environment-file.ts';
import { openAlarms } from './health.ts';
import { statusAt, type Statuses, waitUntilClear } from './live-cluster.ts';
import type { SurveyedNode } from './survey.ts';

/** The input has the variables. Prints nothing if a drop-in file gives the node others. */
const PROBE = [
  "if systemctl cat kvorum | grep -vF /etc/kvorum/kvorum.env | grep -qE '^\\s*Environment'; then exit; fi",
  `env -i PATH="$PATH" sh -ac 'eval "$(cat)"; exec "$0" doctor --json --data-dir /run' "$1" || true`,
];

/**
 * Whether the node's backups would depend on settings that it, or for a new machine the cluster, has not
 * used.
 */
export function needsTrial(node: SurveyedNode, nodes: readonly SurveyedNode[], statuses: Statuses): boolean {
  const { files } = node;
  const precedents = node.installed.files['kvorum.conf'] === undefined ? nodes : [node];
  // While backups fail, a change of other variables must remain possible.
  const isFailing = openAlarms(statuses).some(({ name }) => name === 'backup-failing');
  const settingsOf = (each: NodeFiles): string =>
    JSON.stringify([locationIn(each), isFailing || variablesOf(each['kvorum.env'] ?? '')]);
  return (
    locationIn(files) !== null &&
    !precedents.some(({ installed }) => settingsOf(installed.files) === settingsOf(files))
  );
}

/** `install.sh` tries a directory itself. `release`: the one that the machine has just received, if any. */
export async function tryBucket({ name, ssh, files }: SurveyedNode, release: string | null): Promise<void> {
  const location = locationIn(files);
  if (location === null || !isUrl(location)) return;
  const variables = Object.entries({ ...variablesOf(files['kvorum.env'] ?? ''), KVORUM_BACKUP_TO: location });
  const input = Buffer.from(
    variables.map(([variable, value]) => `${variable}=${shellWord(value)}\n`).join(''),
    'latin1',
  );
  const program = release === null ? 'kvorum' : `/opt/kvorum-releases/${release}/bin/kvorum`;
  const output = await ssh.run(PROBE, [program], input);
  if (output.length === 0) return;
  const { findings } = JSON.parse(output.toString()) as { readonly findings: readonly Finding[] };
  const failure = findings.find(({ topic, level }) => topic === 'backups' && level === 'error');
  if (failure !== undefined) throw new CommandError(`${name}: ${failure.message}; ${failure.remedy}`);
}

/** Waits until the node has used the location, so that its alarms show the result. */
export async function awaitFirstRound({ url }: SurveyedNode, timeoutMs: number): Promise<void> {
  await waitUntilClear(async () => {
    const backup = (await statusAt(url))?.backup;
    return backup?.writer === null && backup.problem === null ? 'the first use of the backup location' : null;
  }, timeoutMs);
}

function locationIn(files: NodeFiles): string | null {
  return valueIn(files['kvorum.conf'], 'backup-to');
}
