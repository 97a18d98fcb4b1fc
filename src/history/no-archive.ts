/** Opens a backup location, and tells a user whose location has no archived log what to read instead. */
import { CLUSTER_ID } from '../backup/archive.ts';
import { listedAs } from '../backup/catalogue.ts';
import { BackupError } from '../backup/errors.ts';
import { isFile, withTarget } from '../backup/load.ts';
import { openTarget } from '../backup/location.ts';
import type { BackupTarget } from '../backup/target.ts';

const REMEDY =
  'specify the --backup-to location of the nodes, or omit it to read the log of the running node at --url';

export async function openArchiveTarget(location: string): Promise<BackupTarget> {
  const problem = await problemOf(location).catch((error: NodeJS.ErrnoException) => {
    if (error.code !== 'ENOENT') throw error;
    return 'there is no such directory';
  });
  if (problem !== null) throw new BackupError(`${location}: ${problem}; ${REMEDY}`);
  return openTarget(location);
}

async function problemOf(location: string): Promise<string | null> {
  if (await isFile(location)) return 'is a single file, which has no archived log';
  const names = await withTarget(location, (target) => target.list(''));
  return names.some((name) => CLUSTER_ID.test(name) || listedAs(name) !== null)
    ? null
    : 'has no archived log';
}
