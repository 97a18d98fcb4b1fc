/**
 * Bounds the calls of one connection that wait for the same lock in the cluster, because each takes a lease
 * and a socket. Further calls wait here, in order.
 */

export const CLUSTER_WAITERS_MAX = 64;

export interface QueuePosition {
  /** Resolves when the call may join the cluster's queue. Null if it may do so immediately. */
  readonly turn: Promise<void> | null;
  /** Call once, when the call stops waiting. */
  leave(): void;
}

interface Queue {
  admitted: number;
  /** For each call that waits here, the function that admits it. */
  readonly waiting: Set<() => void>;
}

export class LocalQueues {
  readonly #queues = new Map<string, Queue>();

  enter(name: string): QueuePosition {
    const queue = this.#queues.get(name) ?? { admitted: 0, waiting: new Set() };
    this.#queues.set(name, queue);
    if (queue.admitted < CLUSTER_WAITERS_MAX) {
      queue.admitted++;
      return { turn: null, leave: () => this.#admitNext(name, queue) };
    }
    const { promise: turn, resolve: admit } = Promise.withResolvers<void>();
    queue.waiting.add(admit);
    return { turn, leave: () => void (queue.waiting.delete(admit) || this.#admitNext(name, queue)) };
  }

  #admitNext(name: string, queue: Queue): void {
    const [admit] = queue.waiting;
    if (admit !== undefined) {
      queue.waiting.delete(admit);
      admit();
    } else if (--queue.admitted === 0) this.#queues.delete(name);
  }
}
