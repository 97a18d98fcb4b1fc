/**
 * Freezes the process that preloads this file at a step of a move: `--import <this file>?<path>`. The file at
 * `path` names the step. It is removed when the step is applied, before the node answers anybody.
 */
import { existsSync, readFileSync, rmSync } from 'node:fs';
import { Shard } from '../../src/store/slots/shard.ts';
import { type Step, STEPS } from './steps.ts';

const file = decodeURIComponent(new URL(import.meta.url).search.slice(1));
const update = Reflect.get(Shard.prototype, 'update');
Shard.prototype.update = function (): void {
  update.call(this);
  if (this.state === null || !existsSync(file)) return;
  if (!STEPS[readFileSync(file, 'utf8') as Step].isReached(this.state)) return;
  rmSync(file);
  process.kill(process.pid, 'SIGSTOP');
};
