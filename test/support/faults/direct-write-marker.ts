/** Preloaded with `--import <this file>?<path>`: every direct write of the log creates a file at `path`. */
import { hookDirectWrites } from './disk-faults.ts';

const path = decodeURIComponent(new URL(import.meta.url).search.slice(1));
hookDirectWrites(`fs.closeSync(fs.openSync(${JSON.stringify(path)}, 'w')); return write();`);
