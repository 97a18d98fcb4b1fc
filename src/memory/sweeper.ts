/** Frees the memory that is tracked by weak references, after each full garbage collection. */
import { type Context, createContext, Script } from 'node:vm';
import { nextTurn } from '../time/real-clock.ts';

export interface Sweepable {
  readonly bytes: number;
  startSweep(): void;
  /** Returns whether another step is needed. */
  sweepStep(): boolean;
}

export class Sweeper {
  readonly #memory: Sweepable;
  readonly #emptyScript = new Script('');
  #context: Context | undefined;
  #isScheduled = false;

  constructor(memory: Sweepable) {
    this.#memory = memory;
  }

  /** Sweeps with one step in each turn of the event loop. */
  sweepSoon(): void {
    this.#memory.startSweep();
    if (!this.#isScheduled) this.#step();
  }

  sweepNow(): void {
    this.#memory.startSweep();
    while (this.#memory.sweepStep()) this.clearKeptObjects();
  }

  /**
   * The target of a `WeakRef` that was created or read stays alive until the next microtask checkpoint, and a
   * pipeline can replace gigabytes before that. A context with its own queue has a checkpoint after each
   * script, which runs none of our microtasks.
   */
  clearKeptObjects(): void {
    if (this.#memory.bytes === 0) return;
    this.#emptyScript.runInContext((this.#context ??= createContext({}, { microtaskMode: 'afterEvaluate' })));
  }

  #step(): void {
    this.#isScheduled = this.#memory.sweepStep();
    if (this.#isScheduled) void nextTurn().then(() => this.#step());
  }
}
