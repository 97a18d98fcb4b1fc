/**
 * Gives the process that preloads this file a slow disk: `--import <this file>?<path>`. Every sync takes
 * longer while there is a file at `path`.
 */
import { existsSync } from 'node:fs';
import { type FileHandle, open } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';

const EXTRA_MS = 150;

const file = decodeURIComponent(new URL(import.meta.url).search.slice(1));
const handle = await open(import.meta.dirname);
const prototype = Object.getPrototypeOf(handle) as Pick<FileHandle, 'datasync'>;
await handle.close();
const { datasync } = prototype;
prototype.datasync = async function (): Promise<void> {
  await datasync.call(this);
  if (existsSync(file)) await sleep(EXTRA_MS);
};
