/** Tells backups from the other files and directories that `kvorum import` reads. */
import { readdir, stat } from 'node:fs/promises';
import { isOutputOf } from '../files/replaceable.ts';
import { CLUSTER_ID } from './archive.ts';
import { listedAs } from './catalogue.ts';
import { isTarget, isUrl } from './location.ts';
import { SHARDS_FILE } from './shard-part.ts';

export async function isBackup(source: string): Promise<boolean> {
  if (isUrl(source)) return isTarget(source);
  const found = await stat(source);
  if (found.isDirectory())
    return (await readdir(source)).some(
      (name) => name === SHARDS_FILE || CLUSTER_ID.test(name) || listedAs(name) !== null,
    );
  return found.isFile() && isOutputOf(source, 'backup');
}
