/** What each script's recent runs on this node have done, for estimates. Not replicated. */
import { copyOf } from '../base/latin1.ts';
import { LruTable } from '../base/lru-table.ts';

const SCRIPTS_MAX = 1000;
const BYTES_MAX: number = 1024 * 1024;

export interface ScriptRuns {
  count: number;
  /** The steps of a run, and the steps to visit the values of its keys. High ones are forgotten gradually. */
  steps: number;
  keySteps: number;
  /** The most elements that a run has added to lists, sorted sets and streams. */
  addedElements: number;
}

/** A script is named by its text, its hash or its function's name. */
export class ScriptHistory {
  readonly #scripts = new LruTable<string, ScriptRuns>(SCRIPTS_MAX, BYTES_MAX);

  runsOf(script: string): Readonly<ScriptRuns> | undefined {
    return this.#scripts.use(script);
  }

  record(script: string, steps: number, keySteps: number, addedElements: number): void {
    const known = this.#scripts.use(script);
    if (known !== undefined) {
      known.count++;
      known.steps = Math.max(steps, Math.floor(known.steps / 2));
      known.keySteps = Math.max(keySteps, Math.floor(known.keySteps / 2));
      known.addedElements = Math.max(addedElements, known.addedElements);
    } else if (script.length < BYTES_MAX)
      this.#scripts.add(copyOf(script), { count: 1, steps, keySteps, addedElements }, script.length);
  }
}
