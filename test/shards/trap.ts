/**
 * Freezes the node that preloads this file at a step of a move: `--import <this file>?<directory>`. A file in
 * the directory is named after the step. When the step is applied, and before the node answers anybody, the
 * file is renamed to `caught`. The node stands still until that file is removed.
 */
import { existsSync, readdirSync, renameSync } from 'node:fs';
import { dirname, extname, join } from 'node:path';
import type * as Slots from '../../src/store/slots/shard.ts';
import { CAUGHT, type Step, STEPS } from './steps.ts';

const LOOK_MS = 5;
const directory = decodeURIComponent(new URL(import.meta.url).search.slice(1));
// The program is the sources or a build of them.
const main = process.argv[1]!;
const { Shard } = (await import(join(dirname(main), `../store/slots/shard${extname(main)}`))) as typeof Slots;

const update = Reflect.get(Shard.prototype, 'update');
Shard.prototype.update = function (): void {
  update.call(this);
  const step = readdirSync(directory).find((name): name is Step => name in STEPS);
  if (this.state === null || step === undefined || !STEPS[step].isReached(this.state)) return;
  renameSync(join(directory, step), join(directory, CAUGHT));
  // Not SIGSTOP: process 1 of a container can't send that to itself.
  const never = new Int32Array(new SharedArrayBuffer(4));
  while (existsSync(join(directory, CAUGHT))) Atomics.wait(never, 0, 0, LOOK_MS);
};
