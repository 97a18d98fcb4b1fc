/**
 * Requests that are held back because they may be slow, together with the later requests of their senders.
 * Senders take turns. Those whose next request is light wait apart from the others, so that a short HGETALL
 * or script does not queue behind hundreds of long ones.
 */
import { type Request, senderOf, slowCallsOf } from '../request.ts';

export type Weight = 'light' | 'heavy';

/** A request with an estimate of this many steps, about a millisecond, is heavy. */
export const HEAVY_STEPS = 1_000_000;

export function weightOf(steps: number): Weight {
  return steps < HEAVY_STEPS ? 'light' : 'heavy';
}

/** Whether the request has to wait for a slice. */
export function needsSlice(request: Request): boolean {
  return slowCallsOf(request) > 0 && request.client.flowControl?.willDefer(request) !== true;
}

/** The slice that is being filled from a {@link Backlog}. */
export interface SliceIntake {
  /** Called for a request that {@link needsSlice}. */
  weigh(request: Request): Weight;
  /** Counts the request that was just weighed. Returns false if there is no room for it. */
  reserve(weight: Weight): boolean;
  add(request: Request): void;
}

/** The requests of one sender. Those before `next` have left. */
interface SenderQueue {
  readonly requests: Request[];
  next: number;
}

export class Backlog {
  /** The number of requests. */
  size = 0;
  /** In the order of their turns. */
  readonly #queues: Record<Weight, Map<object, SenderQueue>> = { light: new Map(), heavy: new Map() };

  has(weight: Weight): boolean {
    return this.#queues[weight].size > 0;
  }

  /** Whether an earlier request of the same sender is held. */
  precedes(request: Request): boolean {
    return this.#queueOf(senderOf(request)) !== undefined;
  }

  /** Holds the request if an earlier one of its sender is held. Returns whether it did. */
  append(request: Request): boolean {
    const queue = this.#queueOf(senderOf(request));
    if (queue === undefined) return false;
    queue.requests.push(request);
    this.size++;
    return true;
  }

  /** Holds the first request of a sender. */
  hold(request: Request, weight: Weight): void {
    this.#queues[weight].set(senderOf(request), { requests: [request], next: 0 });
    this.size++;
  }

  /** Passes requests of this weight to `intake` until it is full, each with the fast ones that follow it. */
  fill(weight: Weight, intake: SliceIntake): void {
    const queues = this.#queues[weight];
    // The iterator also visits the senders that go back to the end.
    for (const [sender, queue] of queues) {
      const { requests } = queue;
      let actual: Weight;
      // A sender that is alone keeps its turn.
      do {
        const first = requests[queue.next] as Request;
        const isSlow = needsSlice(first);
        actual = isSlow ? intake.weigh(first) : weight;
        if (actual !== weight) break;
        if (isSlow && !intake.reserve(weight)) return;
        do {
          this.size--;
          intake.add(requests[queue.next++] as Request);
        } while (queue.next < requests.length && !needsSlice(requests[queue.next] as Request));
        if (2 * queue.next < requests.length) continue;
        requests.splice(0, queue.next);
        queue.next = 0;
      } while (queues.size === 1 && requests.length > 0);
      queues.delete(sender);
      if (requests.length > 0) this.#queues[actual].set(sender, queue);
    }
  }

  /** Removes requests: all, or those that precede one of `rejected`. */
  take(rejected?: readonly Request[]): Request[] {
    if (this.size === 0) return [];
    const { light, heavy } = this.#queues;
    const taken = (rejected?.map(senderOf) ?? [...light.keys(), ...heavy.keys()]).flatMap((sender) => {
      const queue = this.#queueOf(sender);
      light.delete(sender);
      heavy.delete(sender);
      return queue?.requests.slice(queue.next) ?? [];
    });
    this.size -= taken.length;
    return taken;
  }

  #queueOf(sender: object): SenderQueue | undefined {
    return this.#queues.light.get(sender) ?? this.#queues.heavy.get(sender);
  }
}
