/**
 * Gives the process that preloads this file a slow disk: `--import <this file>?<path>`. Every sync takes
 * longer while there is a file at `path`, and hangs while there is also one at `<path>.hung`.
 */
import { slowDownDisk } from './disk-faults.ts';

const EXTRA_MS = 150;

await slowDownDisk(EXTRA_MS, decodeURIComponent(new URL(import.meta.url).search.slice(1)));
