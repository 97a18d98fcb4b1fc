/**
 * Freezes the node that preloads this file at a chosen step of a migration: `--import <this
 * file>?<directory>`. The name of a file in the directory selects the step. When the node has applied that
 * step, and before it sends any reply, it renames the file to `caught`. It then stays frozen until that file
 * is removed.
 */
import { existsSync, readdirSync, renameSync } from 'node:fs';
import { registerHooks } from 'node:module';
import { join } from 'node:path';
import type { Shard } from '../../../src/store/shard/shard.ts';
import { CAUGHT, type Step, STEPS } from './steps.ts';

const POLL_MS = 5;
const directory = decodeURIComponent(new URL(import.meta.url).search.slice(1));

function trap({ prototype }: typeof Shard): void {
  const update = Reflect.get(prototype, 'update');
  prototype.update = function (): void {
    update.call(this);
    const step = readdirSync(directory).find((name): name is Step => name in STEPS);
    if (this.state === null || step === undefined || !STEPS[step].isReached(this.state)) return;
    renameSync(join(directory, step), join(directory, CAUGHT));
    // SIGSTOP is not an option, because PID 1 of a container cannot send it to itself.
    const never = new Int32Array(new SharedArrayBuffer(4));
    while (existsSync(join(directory, CAUGHT))) Atomics.wait(never, 0, 0, POLL_MS);
  };
}

// The build does not export the `Shard` class, so the load hook appends a line to the module that declares
// it, which passes the class to `trap`.
Object.assign(globalThis, { trapShard: trap });
registerHooks({
  load(url, context, next) {
    const loaded = next(url, context);
    const source = loaded.format === 'module' ? Buffer.from(loaded.source as string).toString() : '';
    return /^(?:var Shard = class|class Shard) /m.test(source)
      ? { ...loaded, source: `${source}\nglobalThis.trapShard(Shard);` }
      : loaded;
  },
});
