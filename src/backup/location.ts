/**
 * Parses backup locations (a directory or an `s3://` URL). The code of a target is loaded only when it is
 * used.
 */
import { BackupError } from './errors.ts';
import type { Environment, BackupTarget } from './target.ts';

const S3 = /^s3:\/\/([a-z0-9][\w.-]{1,254})(?:\/(.*))?$/i;
const MARKER = 'kvorum-backups';

export const NO_TARGET = 'is not a valid backup location; use a directory, or s3://<bucket>/<prefix>';

export function isUrl(location: string): boolean {
  return /^[a-z][a-z0-9+]+:\//i.test(location);
}

export function isTarget(location: string): boolean {
  return isUrl(location) ? S3.test(location) : location !== '';
}

/** Touches neither disk nor network. Rejects with a {@link BackupError}. */
export async function openTarget(location: string, environment: Environment): Promise<BackupTarget> {
  if (!isTarget(location)) throw new BackupError(`${JSON.stringify(location)} ${NO_TARGET}`);
  const [, bucket, path = ''] = S3.exec(location) ?? [];
  if (bucket === undefined) {
    const { DirectoryTarget } = await import('./directory-target.ts');
    return new DirectoryTarget(location);
  }
  const { S3Target } = await import('./s3/s3-target.ts');
  const folders = path.split('/').filter((folder) => folder !== '');
  return new S3Target(bucket, folders.map((folder) => `${folder}/`).join(''), environment);
}

/** Rejects unless the target has the file with which the operator has marked it. */
export async function checkMarker(target: BackupTarget): Promise<void> {
  if ((await target.list('')).includes(MARKER)) return;
  throw new BackupError(
    `${target.pathOf(MARKER)} is missing, so the location is not mounted or was emptied; mount it, or create that file to start a new archive`,
  );
}
