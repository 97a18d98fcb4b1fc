/**
 * `kvorum apply --restore`: restores on the machine with the newest backups. The other nodes then join it.
 */
import { existsSync } from 'node:fs';
import { posix } from 'node:path';
import { timeText } from '../../backup/catalogue.ts';
import { NO_BACKUPS } from '../../backup/errors.ts';
import { readIdentities } from '../../backup/identities.ts';
import { CliError } from '../../common/cli-error.ts';
import { BACKUP_KEY_VARIABLE } from '../target/defaults.ts';
import { say } from '../visible.ts';
import type { SurveyedNode } from './survey.ts';

const KEY_INPUT = '/dev/stdin';
/** The input is the key, which never reaches the machine's disk. */
const RESTORE = [
  'key=$(cat)',
  'systemctl stop kvorum',
  `printf %s "$key" | ${BACKUP_KEY_VARIABLE}=${KEY_INPUT} kvorum restore "$@"`,
  'systemctl start --no-block kvorum',
];

/** One cluster's backups on one machine, as `kvorum backup list` prints them. */
export interface Copy {
  readonly node: SurveyedNode;
  readonly path: string;
  readonly completeUntil: number | null;
  readonly isEncrypted?: boolean;
  readonly ranges: readonly { readonly from: number; readonly to: number }[];
}

/** Lists the copies, and chooses one. `until`: Unix time in ms; `null` for the latest. */
export async function chooseCopy(
  nodes: readonly SurveyedNode[],
  clusterId: string | null,
  until: number | null,
): Promise<Copy> {
  const all: Copy[] = [];
  for (const node of nodes) all.push(...(await copiesOn(node)));
  for (const copy of all)
    say(
      `  ${copy.node.name}: ${copy.path} covers ${copy.ranges.map(({ from, to }) => `${timeText(from)} to ${timeText(to)}`).join(', ')}`,
    );
  const copies = all
    .filter((copy) => clusterId === null || clusterOf(copy) === clusterId)
    .filter(({ ranges }) => until === null || ranges.some(({ from, to }) => from <= until && until <= to))
    .sort((one, other) => endOf(other) - endOf(one));
  const [newest] = copies;
  if (newest === undefined)
    throw new CliError(
      all.length === 0
        ? 'no machine has a backup; mount the backup location, or copy the backups into it'
        : 'none of these backups matches; correct --until or the id after --restore',
    );
  // The newest may be those of an empty cluster, or of one that shares the storage.
  if (new Set(copies.map(clusterOf)).size > 1)
    throw new CliError(
      `there are backups of several clusters; choose one, such as the newest with --restore ${clusterOf(newest)}`,
    );
  say(`The restore uses ${newest.path} on ${newest.node.name}.`);
  return newest;
}

export async function restoreCopy(
  { node, path, isEncrypted }: Copy,
  until: number | null,
  keyFile: string,
): Promise<void> {
  if (isEncrypted && !existsSync(keyFile))
    throw new CliError(`${path} is encrypted, and ${keyFile} is missing; put your copy of the key there`);
  const keys = isEncrypted ? await readIdentities(keyFile) : [];
  const args = [...(until === null ? [] : ['--until', timeText(until)]), '--', path];
  const output = await node.ssh.run(RESTORE, args, Buffer.from(keys.join('\n'))).catch((error: unknown) => {
    if (!(error instanceof CliError)) throw error;
    throw new CliError(
      error.message.replace(
        `${KEY_INPUT} opens it; also pass --backup-key with`,
        `${keyFile} opens it; add to that file`,
      ),
    );
  });
  for (const line of output.toString().match(/^ +(?:complete|warning|keys) .*/gm) ?? []) say(`  ${line}`);
}

async function copiesOn(node: SurveyedNode): Promise<Copy[]> {
  try {
    const output = await node.ssh.run(['kvorum backup list --json']);
    const { archives } = JSON.parse(output.toString()) as { archives: readonly Omit<Copy, 'node'>[] };
    return archives.filter(({ ranges }) => ranges.length > 0).map((archive) => ({ ...archive, node }));
  } catch (error) {
    if (!(error instanceof CliError)) throw error;
    if (!error.message.includes(NO_BACKUPS))
      throw new CliError(
        `${error.message}; its backups may be the newest, so repair that, or pass --skip ${node.name}`,
      );
    say(`  ${node.name}: no backups`);
    return [];
  }
}

function clusterOf({ path }: Copy): string {
  return posix.basename(path);
}

function endOf({ completeUntil, ranges }: Copy): number {
  return completeUntil ?? Math.max(...ranges.map(({ to }) => to));
}
