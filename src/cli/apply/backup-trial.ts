/**
 * Tries new settings for backups: a bucket from each machine before any change, with the probe of `kvorum
 * doctor`, and every location with the first round of the restarted node.
 */
import { NO_BACKUPS } from '../../backup/errors.ts';
import { isUrl } from '../../backup/location.ts';
import { CliError } from '../../common/cli-error.ts';
import type { Finding } from '../../server/health/finding.ts';
import { valueIn } from '../init/directives.ts';
import type { NodeFiles } from '../init/generate.ts';
import { shellWord } from '../shell-word.ts';
import { variablesOf } from '../target/environment-file.ts';
import { openAlarms } from './health.ts';
import { statusAt, type Statuses, waitUntilClear } from './live-cluster.ts';
import type { SurveyedNode } from './survey.ts';

/**
 * Runs a command as the user of the node, with the variables in the input, and prints its exit code last.
 * Prints nothing if a drop-in file gives the node other variables or permissions. A new machine has no such
 * user yet.
 */
const AS_NODE = [
  "if systemctl cat kvorum | grep -vE '/etc/kvorum/kvorum.env|^(User=kvorum|ProtectHome=yes|PrivateTmp=yes)$' |",
  "  grep -qE '^\\s*(Environment|User|Group|SupplementaryGroups|ProtectHome|PrivateTmp)'; then exit; fi",
  'if id kvorum >/dev/null 2>&1; then user=kvorum; else user=nobody; fi',
  `runuser -u $user -- env -i PATH="$PATH" NODE_DISABLE_COMPILE_CACHE=1 sh -ac 'eval "$(cat)"; exec "$@"' sh "$@" && echo exit 0 || echo "exit $?"`,
];
/** The systemd unit hides these directories. */
const HIDDEN_FILE = /^\/(?:home|root|run\/user|tmp|var\/tmp)\//;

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
export async function tryBucket(node: SurveyedNode, release: string | null): Promise<void> {
  const location = bucketOf(node);
  if (location === null) return;
  const program = release === null ? 'kvorum' : `/opt/kvorum-releases/${release}/bin/kvorum`;
  const command = [program, 'doctor', '--json', '--data-dir', '/run'];
  const { output } = await runAsNode(node, command, { KVORUM_BACKUP_TO: location });
  if (output === '') return;
  const { findings } = JSON.parse(output) as { readonly findings: readonly Finding[] };
  const failure = findings.find(({ topic, level }) => topic === 'backups' && level === 'error');
  if (failure !== undefined) throw new CliError(`${node.name}: ${failure.message}; ${failure.remedy}`);
}

/** The trial of a dry run, which only reads: a bucket with versions would keep even a removed test file. */
export async function listBucket(node: SurveyedNode): Promise<void> {
  const location = bucketOf(node);
  if (location === null || node.installed.program === null) return;
  const command = ['sh', '-c', 'kvorum backup list "$0" 2>&1 >/dev/null', location];
  // The command would otherwise fall back on the installed variables.
  const { output, hasFailed } = await runAsNode(node, command, { KVORUM_CONFIG: '/dev/null' });
  if (hasFailed && !output.includes(NO_BACKUPS))
    throw new CliError(`${node.name}: ${location} does not work: ${output.replace(/^kvorum: /, '')}`);
}

/** The output is empty if the command was not tried. */
async function runAsNode(
  { name, ssh, files }: SurveyedNode,
  command: readonly string[],
  moreVariables: Readonly<Record<string, string>>,
): Promise<{ readonly output: string; readonly hasFailed: boolean }> {
  const variables = { ...variablesOf(files['kvorum.env'] ?? ''), ...moreVariables };
  const lines = Object.entries(variables).map(([variable, value]) => `${variable}=${shellWord(value)}\n`);
  const printed = (await ssh.run(AS_NODE, command, Buffer.from(lines.join(''), 'latin1'))).toString();
  const [, output, code] = /^(.*)exit (\d+)\n$/s.exec(printed) ?? [];
  if (output === undefined) return { output: '', hasFailed: false };
  const credentials = variables['AWS_SHARED_CREDENTIALS_FILE'] ?? '';
  if (HIDDEN_FILE.test(credentials) && !variables['AWS_ACCESS_KEY_ID'])
    throw new CliError(
      `${name}: the service can't read ${credentials}; move that file to a directory such as /etc/aws`,
    );
  return { output: output.trim(), hasFailed: code !== '0' };
}

function bucketOf({ files }: SurveyedNode): string | null {
  const location = locationIn(files);
  return location !== null && isUrl(location) ? location : null;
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
