/** Finds out what fills the file system of the data, for the alarm `disk-nearly-full`. */
import { lstat, readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { CLUSTER_ID } from '../../backup/archive.ts';
import { nullIfMissing } from '../../wal/errors.ts';
import { spaceOf } from '../../wal/file-system-space.ts';
import type { Clock } from '../clock.ts';
import { sizeText } from '../../files/size-text.ts';

const STAT_BLOCK_BYTES = 512;
const CHECK_MS = 1000;
const REFRESH_MS = 30_000;

export interface DiskUsers {
  readonly dataDir: string;
  readonly clusterId: string;
  /** Returns the directory of the backups, if it is on the same file system. */
  readonly backupDir: () => string | null;
}

/** Returns the disk space of a file, and 0 if it is missing. */
export async function allocatedBytes(path: string): Promise<number> {
  const { size = 0, blocks = 0 } = (await lstat(path).catch(nullIfMissing)) ?? {};
  return Math.max(size, blocks * STAT_BLOCK_BYTES);
}

async function bytesIn(directory: string): Promise<number> {
  let bytes = 0;
  for (const name of await readdir(directory).catch(() => []))
    bytes += await allocatedBytes(join(directory, name));
  return bytes;
}

/** Lists the users of the disk, the largest first. */
export async function describeDiskUsage({ dataDir, clusterId, backupDir }: DiskUsers): Promise<string> {
  const users = [{ name: 'the data', bytes: await bytesIn(dataDir) }];
  const root = backupDir();
  if (root !== null)
    for (const id of (await readdir(root).catch(() => [])).filter((name) => CLUSTER_ID.test(name))) {
      const whose =
        id === clusterId ? 'backups' : 'backups of another cluster or shard (never removed by this node)';
      users.push({ name: `${whose} in ${join(root, id)}`, bytes: await bytesIn(join(root, id)) });
    }
  const { sizeBytes = 0, freeBytes = 0 } = (await spaceOf(dataDir)) ?? {};
  const rest = users.reduce((left, { bytes }) => left - bytes, sizeBytes - freeBytes);
  return [...users, { name: 'other files', bytes: Math.max(0, rest) }]
    .sort((one, other) => other.bytes - one.bytes)
    .map(({ name, bytes }) => `${sizeText(bytes)} for ${name}`)
    .join(', ');
}

/** Keeps `disk.usage` current while the disk is low. Returns a function that stops the timer. */
export function watchDiskUsage(
  disk: { readonly low: boolean; usage: string | null },
  users: DiskUsers,
  clock: Clock,
): () => void {
  let dueAt = 0;
  const refresh = async (): Promise<void> => {
    dueAt = Infinity;
    disk.usage = await describeDiskUsage(users).catch(() => null);
    dueAt = clock.monotonic() + REFRESH_MS;
  };
  return clock.every(CHECK_MS, () => {
    if (clock.monotonic() < dueAt) return;
    if (disk.low) void refresh();
    else disk.usage = null;
  });
}
