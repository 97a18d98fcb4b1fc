/**
 * Skews the wall clock of the process that preloads this file: `--import <this file>?<path>`. The file at
 * `path` contains the offset in ms, which can change while the process runs. Monotonic clocks
 * (`performance.now`, timers) are not affected.
 */
import { readFileSync } from 'node:fs';

const POLL_INTERVAL_MS = 10;

const file = decodeURIComponent(new URL(import.meta.url).search.slice(1));
const realNow = Date.now;
let offset = 0;

function readOffset(): void {
  const found = Number(readFileSync(file, 'utf8'));
  if (Number.isFinite(found)) offset = found;
}

readOffset();
setInterval(readOffset, POLL_INTERVAL_MS).unref();
Date.now = () => realNow() + offset;
globalThis.Date = new Proxy(Date, {
  construct: (target, args, newTarget) =>
    Reflect.construct(target, args.length === 0 ? [Date.now()] : args, newTarget) as Date,
});
