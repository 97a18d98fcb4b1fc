/** Requests that cannot run yet, each followed by the later requests of its group. */
import { type Request, senderOf } from './request.ts';

/** The held requests of one group. `reason` says what the first one waits for. */
export class HeldGroup<Reason> {
  reason: Reason;
  readonly #requests: Request[];
  #next = 0;

  constructor(first: Request, reason: Reason) {
    this.#requests = [first];
    this.reason = reason;
  }

  get length(): number {
    return this.#requests.length - this.#next;
  }

  get first(): Request | undefined {
    return this.#requests[this.#next];
  }

  push(request: Request): void {
    this.#requests.push(request);
  }

  shift(): Request {
    const request = this.#requests[this.#next++] as Request;
    if (2 * this.#next >= this.#requests.length) {
      this.#requests.splice(0, this.#next);
      this.#next = 0;
    }
    return request;
  }

  all(): Request[] {
    return this.#requests.slice(this.#next);
  }
}

/** By {@link senderOf}, in the order of their turns. */
export class HeldRequests<Reason = null> extends Map<object, HeldGroup<Reason>> {
  /** Holds the first request of its group that has to wait. */
  hold(request: Request, reason: Reason): void {
    this.set(senderOf(request), new HeldGroup(request, reason));
  }

  /** Whether an earlier request of the same group is held. */
  precedes(request: Request): boolean {
    return this.has(senderOf(request));
  }

  /** Holds the request if an earlier one of its group is held. Returns whether it did. */
  append(request: Request): boolean {
    const held = this.get(senderOf(request));
    held?.push(request);
    return held !== undefined;
  }

  /** Removes requests: all, or those that share a group with one of `others`. */
  take(others?: readonly Request[]): Request[] {
    if (this.size === 0) return [];
    return (others?.map(senderOf) ?? [...this.keys()]).flatMap((key) => {
      const requests = this.get(key)?.all() ?? [];
      this.delete(key);
      return requests;
    });
  }
}
