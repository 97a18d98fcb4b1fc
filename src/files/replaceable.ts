/**
 * Keeps an output from destroying a file. A backup or snapshot replaces an earlier one, as in a nightly job.
 * An export replaces nothing: it has the format of another program, whose only copy the file may be.
 */
import { createReadStream } from 'node:fs';
import { stat } from 'node:fs/promises';
import { basename } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { BACKUP_MAGIC, ENCRYPTED_MAGIC, HEAD_MAGIC } from '../wal/snapshot-file.ts';
import { StoreError } from '../common/errors.ts';

export type OutputKind = 'backup' | 'export' | 'snapshot';

const MAGICS_OF = { backup: [BACKUP_MAGIC, ENCRYPTED_MAGIC], snapshot: [HEAD_MAGIC] } as const;

/** `remedy`: what the user can do besides choosing another name. */
export async function checkReplaceable(file: string, kind: OutputKind, remedy: string): Promise<void> {
  // The writer reports a path that it cannot use.
  const found = await stat(file).catch(() => null);
  if (found === null || !found.isFile() || found.size === 0) return;
  // Only its key would tell what an encrypted file holds.
  const isUnknown = !basename(file).includes('.backup') && (await startsWith(file, [ENCRYPTED_MAGIC]));
  if (kind !== 'export' && !isUnknown && (await isOutputOf(file, kind))) return;
  const problem = kind === 'export' ? 'exists' : `exists, and is not an earlier ${kind}`;
  throw new StoreError('INVALID_ARGUMENT', `${file} ${problem}; choose another name, or ${remedy}`);
}

/** Any file in the age format counts as a backup. */
export function isOutputOf(file: string, kind: Exclude<OutputKind, 'export'>): Promise<boolean> {
  return startsWith(file, MAGICS_OF[kind]);
}

async function startsWith(file: string, magics: readonly string[]): Promise<boolean> {
  const start = (await buffer(createReadStream(file, { end: ENCRYPTED_MAGIC.length }))).toString('latin1');
  return magics.some((magic) => start.startsWith(magic));
}
