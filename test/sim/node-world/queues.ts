/**
 * Checks every element as soon as a blocked client receives it. Producers put unique elements into a queue (a
 * list, a sorted set, or a stream with a consumer group), and consumers take them out:
 *
 * - No consumer receives an element whose write was rejected, or that another consumer received (EO).
 * - In an ordered queue, no consumer receives an element after one that was put in later (LZ). If two
 *   elements were put in one after the other, the second must not have been taken before the first was
 *   requested.
 * - At the end, every acknowledged element has been taken or is still in the queue (DU). One element may be
 *   missing for each consumer that lost its connection while blocked, because it may have been served just
 *   then without receiving the reply.
 *
 * Elements of a **ring** are only moved between two lists. At the end, each of them must be present exactly
 * once.
 */
import { check } from '../failure.ts';

interface Element {
  readonly text: string;
  fate: 'open' | 'there' | 'rejected' | 'taken';
  /** When the write of the element was sent and acknowledged. */
  readonly invoked: number;
  returned: number;
}

interface Queue {
  readonly elements: Map<string, Element>;
  /** Latest time at which the write of a taken element was sent. */
  takenUpTo: number;
  /** Number of consumers that lost their connection and may have taken an element. */
  missedReply: number;
}

export class Queues {
  readonly #queues = new Map<string, Queue>();
  /** Counts the elements of all queues, so that an element's number shows its creation order. */
  #elementCount = 0;

  /** Returns a new element that is about to be written to the queue. */
  element(name: string, now: number): string {
    this.#elementCount += 1;
    const text = `e${this.#elementCount}`;
    this.#queue(name).elements.set(text, { text, fate: 'open', invoked: now, returned: Infinity });
    return text;
  }

  /** Returns the number of elements that are acknowledged and not taken. */
  held(name: string): number {
    let count = 0;
    for (const { fate } of this.#queue(name).elements.values()) if (fate === 'there') count += 1;
    return count;
  }

  /** Returns the number of elements ever put in. */
  size(name: string): number {
    return this.#queue(name).elements.size;
  }

  put(name: string, texts: readonly string[], now: number): void {
    for (const text of texts) {
      const element = this.#element(name, text);
      element.returned = now;
      if (element.fate === 'open') element.fate = 'there';
    }
  }

  rejected(name: string, texts: readonly string[]): void {
    for (const text of texts) {
      const element = this.#element(name, text);
      check(element.fate === 'open', 'UN', () => `${text} was rejected by ${name} but taken from it`);
      element.fate = 'rejected';
    }
  }

  /** Returns the `floor` that {@link taken} needs for a consumer that sends its request now. */
  floor(name: string): number {
    return this.#queue(name).takenUpTo;
  }

  /**
   * Checks a taken element. `floor` is the value from when the consumer sent its request, or `null` if the
   * queue is unordered.
   */
  taken(name: string, text: string, floor: number | null): void {
    const element = this.#element(name, text);
    check(element.fate !== 'rejected', 'UN', () => `${text} was rejected by ${name} but taken from it`);
    check(element.fate !== 'taken', 'EO', () => `${text} was taken from ${name} twice`);
    check(
      floor === null || element.returned >= floor,
      'LZ',
      () => `${text} was taken from ${name} after one that was put in later`,
    );
    element.fate = 'taken';
    const queue = this.#queue(name);
    queue.takenUpTo = Math.max(queue.takenUpTo, element.invoked);
  }

  /** Records that a consumer may have taken an element without receiving the reply. */
  missedReply(name: string): void {
    this.#queue(name).missedReply += 1;
  }

  /** Records that such a consumer has taken none after all. */
  tookNothing(name: string): void {
    this.#queue(name).missedReply -= 1;
  }

  /** Checks an element of a ring that was moved. */
  moved(name: string, text: string): void {
    const { fate } = this.#element(name, text);
    check(fate !== 'rejected', 'UN', () => `${text} was rejected by ${name} but is in it`);
  }

  /** Checks the elements that are left at the end of the run. */
  settle(name: string, left: readonly string[]): void {
    const { elements, missedReply } = this.#queue(name);
    const found = new Set(left);
    check(found.size === left.length, 'EO', () => `${name} holds an element twice: ${left.join(' ')}`);
    for (const text of left) {
      const { fate } = this.#element(name, text);
      check(fate !== 'rejected', 'UN', () => `${text} was rejected by ${name} but is in it`);
      check(fate !== 'taken', 'EO', () => `${text} was taken from ${name} but is still in it`);
    }
    const lost = [...elements.values()].filter(({ text, fate }) => fate === 'there' && !found.has(text));
    check(
      lost.length <= missedReply,
      'DU',
      () =>
        `${lost.map(({ text }) => text).join(' ')} of ${name} are lost, but only ${missedReply} consumers missed a reply`,
    );
  }

  #element(name: string, text: string): Element {
    const element = this.#queue(name).elements.get(text);
    check(element !== undefined, 'LZ', () => `${name} held ${JSON.stringify(text)}, which no client wrote`);
    return element;
  }

  #queue(name: string): Queue {
    let queue = this.#queues.get(name);
    if (queue === undefined) {
      queue = { elements: new Map(), takenUpTo: -1, missedReply: 0 };
      this.#queues.set(name, queue);
    }
    return queue;
  }
}
