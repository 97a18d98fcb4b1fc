/** The test that every job queue must pass: the leader is killed while two workers process the jobs. */
import { expect } from 'vitest';
import type { Cluster, NodeProcess } from '../../support/nodes/cluster.ts';
import { until } from '../../support/wait.ts';

export const JOBS = 500;
/** Of each worker. */
export const CONCURRENCY = 10;

/** Records the jobs that the workers have started. */
export class JobLog {
  /** Number of starts of each job. */
  readonly #starts = new Map<number, number>();
  readonly #halfway = Promise.withResolvers<void>();

  record(job: number): void {
    this.#starts.set(job, (this.#starts.get(job) ?? 0) + 1);
    if (this.#starts.size >= JOBS / 2) this.#halfway.resolve();
  }

  /**
   * Kills the leader after half of the jobs, and restarts it once all have run and `drained` has resolved.
   */
  async expectAllDespiteFailover(
    cluster: Cluster,
    leader: NodeProcess,
    drained: () => Promise<unknown>,
  ): Promise<void> {
    await this.#halfway.promise;
    await cluster.kill(leader);
    await until('all jobs', () => this.#starts.size === JOBS);
    await drained();
    await cluster.launch(leader);
    const twice = [...this.#starts.values()].filter((times) => times > 1).length;
    console.log(`${expect.getState().currentTestName}: ${twice} of ${JOBS} jobs were started more than once`);
    // Only jobs that were in progress when the leader was killed may run again.
    expect(twice).toBeLessThanOrEqual(2 * CONCURRENCY);
  }
}
