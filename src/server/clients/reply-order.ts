/**
 * Numbers the replies of a connection, and holds those that are known before their turn, such as `+QUEUED`.
 */
import type { ReplyWriter } from '../../store/reply.ts';

export type KnownReply = (reply: ReplyWriter) => void;

export class ReplyOrder {
  /** The number of all replies that were added. */
  total = 0;
  /** The positions of the first reply that is not written, and of the reply to the next request. */
  #first = 0;
  #end = 0;
  #known: Map<number, KnownReply> | null = null;

  /** The number of replies that are not written. */
  get length(): number {
    return this.#end - this.#first;
  }

  /** Returns the position of a new reply. */
  add(): number {
    if (this.#first === this.#end) this.#first = this.#end = 0;
    this.total++;
    return this.#end++;
  }

  set(position: number, reply: KnownReply): void {
    (this.#known ??= new Map()).set(position, reply);
  }

  /** Returns the positions of the first `count` replies that are not known. */
  unknownPositions(count: number): number[] {
    const positions: number[] = [];
    for (let position = this.#first; positions.length < count; position++)
      if (this.#known?.has(position) !== true) positions.push(position);
    return positions;
  }

  /** Call when the first reply has been written. */
  advance(): void {
    this.#first++;
  }

  /** Removes the first reply and returns it, if it is known. */
  takeKnown(): KnownReply | undefined {
    const known = this.#known;
    if (known === null) return undefined;
    const reply = known.get(this.#first);
    if (reply !== undefined) known.delete(this.#first++);
    if (known.size === 0) this.#known = null;
    return reply;
  }
}
