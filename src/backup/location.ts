/**
 * Parses backup locations (a directory or an `s3://` URL). The code of a target is loaded only when it is
 * used.
 */
import { BackupError } from './errors.ts';
import type { BackupTarget } from './target.ts';

const S3 = /^s3:\/\/([a-z0-9][\w.-]{1,254})(?:\/(.*))?$/i;

export const NO_TARGET = 'is not a valid backup location; use a directory, or s3://<bucket>/<prefix>';

export function isUrl(location: string): boolean {
  return /^[a-z][a-z0-9+]+:\//i.test(location);
}

export function isTarget(location: string): boolean {
  return isUrl(location) ? S3.test(location) : location !== '';
}

/** Touches neither disk nor network. Rejects with a {@link BackupError}. */
export async function openTarget(location: string): Promise<BackupTarget> {
  if (!isTarget(location)) throw new BackupError(`${JSON.stringify(location)} ${NO_TARGET}`);
  const [, bucket, path = ''] = S3.exec(location) ?? [];
  if (bucket === undefined) {
    const { DirectoryTarget } = await import('./directory-target.ts');
    return new DirectoryTarget(location);
  }
  const { S3Target } = await import('./s3/s3-target.ts');
  const folders = path.split('/').filter((folder) => folder !== '');
  return new S3Target(bucket, folders.map((folder) => `${folder}/`).join(''));
}
