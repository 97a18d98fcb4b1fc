/** Tells a user who has no archived log how to get one. */
import { CLUSTER_ID } from '../backup/archive.ts';
import { listedAs } from '../backup/catalogue.ts';
import { BackupError } from '../backup/errors.ts';
import { isFile, withTarget } from '../backup/load.ts';
import type { Environment } from '../backup/target.ts';

export const ARCHIVE_REMEDY =
  'specify the --backup-to location of the nodes. If they have none, restart them with --backup-to <directory or s3://…>, and they archive all writes from then on. Earlier values are only in backups, from which kvorum import copies keys';

export async function requireArchive(location: string, environment: Environment): Promise<void> {
  const problem = await problemOf(location, environment).catch((error: NodeJS.ErrnoException) => {
    if (error.code !== 'ENOENT') throw error;
    return 'there is no such directory';
  });
  if (problem !== null) throw new BackupError(`${location}: ${problem}; ${ARCHIVE_REMEDY}`);
}

async function problemOf(location: string, environment: Environment): Promise<string | null> {
  if (await isFile(location)) return 'is a single file, which has no archived log';
  const names = await withTarget(location, environment, (target) => target.list(''));
  return names.some((name) => CLUSTER_ID.test(name) || listedAs(name) !== null)
    ? null
    : 'has no archived log';
}
