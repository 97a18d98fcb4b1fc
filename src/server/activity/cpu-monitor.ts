/**
 * Tells a shortage of CPU from a pause and from slow work, and predicts how long the shortage can block this
 * node.
 *
 * V8 normally marks the heap on spare cores. Without them, a full collection all but stops a node under load
 * until it is complete. Earlier stalls can't predict that, because the first one is already many election
 * timeouts long.
 *
 * The estimate is `COLLECTION_MS_PER_MIB` for each MiB of data, divided by the share of a core that the node
 * gets: 20 s for 500 MiB and a quarter of a core. From two election timeouts on, it raises the alarm
 * `cpu-short`, and the others wait that long (`raft/busy.ts`). So a node with little data gets no extra time.
 */
import type { Clock } from '../clock.ts';
import type { CpuUsage } from '../cpu-usage.ts';

/** A node is short of CPU if it has waited for it during this fraction of `WINDOW_MS`. */
const QUEUED_SHARE = 0.5;
const WINDOW_MS = 2500;
/**
 * A shortage counts for this long, because a node also stops waiting for CPU while it waits for another node.
 */
export const SHORTAGE_MS: number = 60_000;
/**
 * The CPU time of a full collection for each MiB of data: twice the most that was measured with small hashes.
 */
const COLLECTION_MS_PER_MIB = 10;

export type CpuClock = Pick<Clock, 'monotonic'> & Partial<Pick<Clock, 'waited' | 'cpuUsage'>>;

interface Sample extends CpuUsage {
  readonly at: number;
  readonly idleMs: number;
}

export class CpuMonitor {
  /** How many times as long work takes now as with a whole core. 1 unless the node is short of CPU. */
  slowdown = 1;
  readonly #clock: CpuClock;
  /** The samples that span the window, oldest first. */
  readonly #samples: Sample[] = [];
  #shortage = { slowdown: 0, until: Number.NEGATIVE_INFINITY };

  constructor(clock: CpuClock) {
    this.#clock = clock;
  }

  /** Call about once a second. */
  update(): void {
    const [last, samples] = [this.#sample(), this.#samples];
    if (last === null) return;
    samples.push(last);
    while (last.at - (samples[1]?.at ?? last.at) >= WINDOW_MS) samples.shift();
    const [first = last] = samples;
    const queuedMs = last.queuedMs - first.queuedMs;
    const isShort = queuedMs >= QUEUED_SHARE * Math.max(WINDOW_MS, last.at - first.at);
    this.slowdown = isShort ? 1 + queuedMs / Math.max(1, last.usedMs - first.usedMs) : 1;
    if (isShort) this.#shortage = { slowdown: this.slowdown, until: last.at + SHORTAGE_MS };
  }

  /** Returns how long a full collection may block this node, or 0 if it has enough CPU. */
  expectedStallMs(dataBytes: number): number {
    const { slowdown, until } = this.#shortage;
    if (this.#clock.monotonic() >= until) return 0;
    return Math.round(slowdown * COLLECTION_MS_PER_MIB * (dataBytes / 2 ** 20));
  }

  /** Returns why the process did not run during most of the last `ms`, or `null` if it did. */
  causeOfStall(ms: number): 'pause' | 'cpu' | null {
    const [first, last] = [this.#samples.at(-1), this.#sample()];
    if (first === undefined || last === null) return null;
    const since = (field: keyof Sample): number => last[field] - first[field];
    if (since('at') - since('idleMs') - since('usedMs') - since('queuedMs') >= ms / 2) return 'pause';
    return since('queuedMs') >= Math.max(ms / 2, since('usedMs')) ? 'cpu' : null;
  }

  /** As of the last update. */
  get fullCollections(): number {
    return this.#samples.at(-1)?.fullCollections ?? 0;
  }

  #sample(): Sample | null {
    const usage = this.#clock.cpuUsage?.() ?? null;
    return usage && { ...usage, at: this.#clock.monotonic(), idleMs: this.#clock.waited?.() ?? 0 };
  }
}
