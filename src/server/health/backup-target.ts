/** The `kvorum doctor` check that tests `--backup-to` with a small file. */
import { randomBytes } from 'node:crypto';
import { stat } from 'node:fs/promises';
import { dirname, resolve } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { Readable } from 'node:stream';
import { messageOf } from '../../common/errors.ts';
import { isUrl, openTarget } from '../../backup/location.ts';
import type { BackupTarget } from '../../backup/target.ts';
import { temporaryName } from '../../wal/names.ts';
import { type Finding, finding } from './finding.ts';

const PROBE_MS_MAX = 10_000;

/** Probes in progress, by location. On a hung mount each new probe would block another thread. */
const probes = new Map<string, Promise<Finding[]>>();

export function examineBackupTarget(location: string): Promise<Finding[]> {
  const failure = (reason: string): Finding[] => [
    {
      topic: 'backups',
      level: 'error',
      message: `--backup-to ${location} does not work: ${reason}`,
      remedy: 'check the address, the credentials and the permissions: see docs/operations/backup.md',
    },
  ];
  const running =
    probes.get(location) ??
    probe(location)
      .catch((error: unknown) => failure(messageOf(error)))
      .finally(() => probes.delete(location));
  probes.set(location, running);
  return new Promise((settle) => {
    const timer = setTimeout(() => settle(failure(`no result in ${PROBE_MS_MAX / 1000} s`)), PROBE_MS_MAX);
    void running.then(settle).finally(() => clearTimeout(timer));
  });
}

async function probe(location: string): Promise<Finding[]> {
  const target = await openTarget(isUrl(location) ? location : await nearestExisting(location));
  try {
    await writeAndRemove(target);
    const findings: Finding[] = [
      {
        topic: 'backups',
        level: 'ok',
        message: `a small file in ${location} can be written, read, listed and removed`,
      },
    ];
    const keeps = await target.keepsRemovedFiles();
    if (keeps === false) return findings;
    const message = keeps
      ? 'the bucket keeps old versions for ever, so --backup-keep frees no space'
      : "the versioning and lifecycle rules of the bucket can't be read, and were not checked";
    const remedy = 'add a lifecycle rule that expires noncurrent versions: see docs/operations/backup.md';
    return [...findings, finding('backups', message, keeps === true, remedy)];
  } finally {
    target.close();
  }
}

async function writeAndRemove(target: BackupTarget): Promise<void> {
  const name = temporaryName(`doctor-${randomBytes(8).toString('hex')}`);
  const content = Buffer.from(name);
  await target.write(name, [content]);
  try {
    if (!content.equals(await buffer(Readable.from((await target.read(name)) ?? []))))
      throw new Error('a test file had different contents when it was read back');
    if (!(await target.list('')).includes(name)) throw new Error('a new file is missing from the listing');
  } finally {
    await target.remove(name);
  }
}

/**
 * Returns the nearest existing ancestor of a directory, or the directory itself. The doctor must not create
 * it, because it might then belong to a different user than the node's.
 */
export async function nearestExisting(directory: string): Promise<string> {
  const path = resolve(directory);
  const exists = (await stat(path).catch(() => null)) !== null;
  return exists || dirname(path) === path ? path : nearestExisting(dirname(path));
}
