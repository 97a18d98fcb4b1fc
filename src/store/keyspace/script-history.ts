/** The steps of each script's recent runs on this node, for estimates. Not replicated. */
import { copyOf } from '../base/latin1.ts';
import { LruTable } from '../base/lru-table.ts';

const SCRIPTS_MAX = 1000;
const BYTES_MAX: number = 1024 * 1024;

/** A script is named by its text, its hash or its function's name. */
export class ScriptHistory {
  readonly #scripts = new LruTable<string, { steps: number }>(SCRIPTS_MAX, BYTES_MAX);

  stepsOf(script: string): number | undefined {
    return this.#scripts.use(script)?.steps;
  }

  /** A slow run is forgotten gradually. */
  record(script: string, steps: number): void {
    const known = this.#scripts.use(script);
    if (known !== undefined) known.steps = Math.max(steps, Math.floor(known.steps / 2));
    else if (script.length < BYTES_MAX) this.#scripts.add(copyOf(script), { steps }, script.length);
  }
}
