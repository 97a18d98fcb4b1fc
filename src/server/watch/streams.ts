/**
 * The open streams of watchers. Once a second a read round shows that this node still gets all changes, and
 * the watchers are told so. Without such a round the streams end, so that their clients go to another node.
 */
import type { ServerResponse } from 'node:http';
import { setTimeout as sleep } from 'node:timers/promises';
import type { LongAnswers } from '../http/long-answers.ts';
import { WaitingWatchers } from './waiting-watchers.ts';
import type { Keys, Watcher } from './watcher.ts';

export const WATCHERS_MAX = 10_000;
const CONFIRM_EVERY_MS = 1000;
const UNCONFIRMED_MS_MAX = 5000;

export interface Stream {
  readonly watcher: Watcher;
  readonly prefix: string;
  readonly response: ServerResponse;
  /** Asked before each piece. */
  readonly goesOn: () => boolean;
}

export class Streams {
  readonly #keys: Keys;
  readonly #waiting: WaitingWatchers;
  readonly #upToDate: () => Promise<boolean>;
  readonly #answers: LongAnswers;
  readonly #open = new Set<Stream>();
  #confirms = false;

  /** `upToDate`: waits for a read round, and resolves to false without a leader. */
  constructor(keys: Keys, upToDate: () => Promise<boolean>, answers: LongAnswers) {
    this.#keys = keys;
    this.#waiting = new WaitingWatchers(keys.history);
    this.#upToDate = upToDate;
    this.#answers = answers;
  }

  get size(): number {
    return this.#open.size;
  }

  /** Resolves when the stream has ended. */
  async serve(stream: Stream): Promise<void> {
    this.#open.add(stream);
    if (!this.#confirms) void this.#confirmWhileOpen();
    try {
      while (await this.#answers.turns.run(() => this.#step(stream)));
    } finally {
      this.#open.delete(stream);
      stream.response.end();
    }
  }

  /** Resolves to whether the stream goes on. */
  async #step(stream: Stream): Promise<boolean> {
    const { watcher, prefix, response, goesOn } = stream;
    const { store } = this.#keys;
    if (!this.#open.has(stream) || response.req.socket.destroyed || store.isEmptied || !goesOn())
      return false;
    if (watcher.needsOrder) {
      await Promise.race([watcher.order.build(), sleep(CONFIRM_EVERY_MS, null, { ref: false })]);
      // A comment: clients take silence for a dead node.
      if (watcher.needsOrder) await this.#answers.write(response, [Buffer.from(':\n\n')]);
      return true;
    }
    const piece = watcher.next();
    if (piece === null) watcher.position = await this.#waiting.wait(prefix);
    else await this.#answers.write(response, piece.buffers);
    return true;
  }

  async #confirmWhileOpen(): Promise<void> {
    this.#confirms = true;
    while (this.#open.size > 0) {
      await sleep(CONFIRM_EVERY_MS, null, { ref: false });
      if (await Promise.race([this.#upToDate(), sleep(UNCONFIRMED_MS_MAX, false, { ref: false })]))
        for (const { watcher } of this.#open) watcher.confirm();
      else this.#open.clear();
      this.#waiting.wakeAll();
    }
    this.#confirms = false;
  }
}
