/**
 * The open streams of watchers. Once a second a ReadIndex round confirms that this node still receives all
 * changes, and the watchers are notified. If the round fails, the streams end, so that their clients switch
 * to another node.
 *
 * Most watchers are idle. They all get the same `progress` event, which is encoded once, and keep waiting.
 */
import type { ServerResponse } from 'node:http';
import { setTimeout as sleep } from 'node:timers/promises';
import { coalesced, systemClock } from '../clock.ts';
import type { LongResponses } from '../http/long-responses.ts';
import type { KeyRpcResponse } from '../shards/key-rpc.ts';
import { type Wake, WaitingWatchers } from './waiting-watchers.ts';
import { type Keys, progressEventOf, type Watcher } from './watcher.ts';

export const WATCHERS_MAX = 10_000;
/** With several shards: each watcher has a connection to each of its shards. */
export const MERGED_WATCHERS_MAX = 1000;
const CONFIRM_EVERY_MS = 1000;
const UNCONFIRMED_MS_MAX = 5000;

export interface Stream {
  readonly watcher: Watcher;
  readonly prefix: string;
  readonly response: ServerResponse;
  /** Checked before each chunk; false ends the stream. */
  readonly shouldContinue: () => boolean;
}

/** A stream whose events come from the shards of the cluster. */
export interface MergedStream extends Pick<Stream, 'response' | 'shouldContinue'> {
  readonly watcher: Pick<Watcher, 'confirm'> & { next(): Promise<readonly Buffer[] | null> };
}

/** A stream of this node's own keys. `wake` is set while it waits for a change. */
type LocalStream = Stream & { wake: Wake | null };

export class Streams {
  readonly #keys: Keys;
  readonly #waiting: WaitingWatchers;
  readonly #upToDate: () => Promise<boolean>;
  readonly #longResponses: LongResponses;
  readonly #open = new Set<LocalStream | MergedStream>();
  readonly #wakeLater = coalesced(systemClock, () => this.#waiting.wakeAll(), CONFIRM_EVERY_MS);
  #confirms = false;

  /** `upToDate`: waits for a ReadIndex round, and resolves to false without a leader. */
  constructor(keys: Keys, upToDate: () => Promise<boolean>, longResponses: LongResponses) {
    this.#keys = keys;
    this.#waiting = new WaitingWatchers(keys.history);
    this.#upToDate = upToDate;
    this.#longResponses = longResponses;
  }

  get size(): number {
    return this.#open.size;
  }

  /** Resolves when the stream has ended. */
  serve(given: Stream): Promise<void> {
    const stream = { ...given, wake: null };
    return this.#keepOpen(stream, async () => await this.#longResponses.turns.run(() => this.#step(stream)));
  }

  serveMerged(stream: MergedStream): Promise<void> {
    const { watcher, response, shouldContinue } = stream;
    return this.#keepOpen(stream, async () => {
      const events = await watcher.next();
      if (events === null || !this.#open.has(stream) || response.req.socket.destroyed || !shouldContinue())
        return false;
      await this.#longResponses.write(response, events);
      return true;
    });
  }

  /**
   * Resolves to the next events for a merged stream, which may be on any node; null if changes are missing.
   * If there are no events, waits up to a second for a change under the `awaited` prefix.
   */
  async excerpt(watcher: Watcher, awaited: string | null): Promise<KeyRpcResponse<'events'> | null> {
    const next = (): KeyRpcResponse<'events'> | null => {
      if (watcher.isLost || this.#keys.store.isEmptied) return null;
      const bytes = Buffer.concat((watcher.needsOrder ? null : watcher.next())?.buffers ?? []);
      return { result: { place: watcher.place, isCaughtUp: watcher.isCaughtUp }, bytes };
    };
    if (watcher.needsOrder) await watcher.awaitOrder();
    // The wait starts in the same synchronous step, so that no change is missed in between.
    const first = await this.#longResponses.turns.run(() => {
      const response = next();
      return awaited !== null && response?.bytes?.length === 0 && watcher.isCaughtUp
        ? this.#waitWithTimeout(awaited)
        : Promise.resolve<typeof response | number>(response);
    });
    if (typeof first !== 'number') return first;
    watcher.position = first;
    return this.#longResponses.turns.run(next);
  }

  #waitWithTimeout(prefix: string): Promise<number> {
    this.#wakeLater();
    return this.#waiting.wait(prefix);
  }

  async #keepOpen(stream: LocalStream | MergedStream, step: () => Promise<boolean>): Promise<void> {
    this.#open.add(stream);
    if (!this.#confirms) void this.#confirmWhileOpen();
    try {
      while (await step());
    } finally {
      this.#open.delete(stream);
      stream.response.end();
    }
  }

  /** Resolves to whether the stream continues. */
  async #step(stream: LocalStream): Promise<boolean> {
    const { watcher, response } = stream;
    if (!this.#continues(stream)) return false;
    if (watcher.needsOrder) {
      await watcher.awaitOrder();
      // A keep-alive comment: clients treat silence as a dead node.
      if (watcher.needsOrder) await this.#longResponses.write(response, [Buffer.from(':\n\n')]);
      return true;
    }
    const piece = watcher.next();
    if (piece === null) await this.#awaitChange(stream);
    else await this.#longResponses.write(response, piece.buffers);
    return true;
  }

  #continues(stream: LocalStream): boolean {
    const { response, shouldContinue } = stream;
    const isOpen = this.#open.has(stream) && !response.req.socket.destroyed;
    return isOpen && !this.#keys.store.isEmptied && shouldContinue();
  }

  #awaitChange(stream: LocalStream): Promise<void> {
    return new Promise((resolve) => {
      stream.wake = (position) => {
        stream.wake = null;
        stream.watcher.position = position;
        resolve();
      };
      this.#waiting.add(stream.prefix, stream.wake);
    });
  }

  async #confirmWhileOpen(): Promise<void> {
    this.#confirms = true;
    while (this.#open.size > 0) {
      await sleep(CONFIRM_EVERY_MS, null, { ref: false });
      if (await Promise.race([this.#upToDate(), sleep(UNCONFIRMED_MS_MAX, false, { ref: false })])) {
        const left = [...this.#open];
        while (left.length > 0)
          await this.#longResponses.turns.runSlice((hasTime) => this.#confirmSome(left, hasTime));
      } else {
        this.#open.clear();
        this.#waiting.wakeAll();
      }
    }
    this.#confirms = false;
  }

  /** Removes the streams that it has confirmed from `left`. */
  #confirmSome(left: (LocalStream | MergedStream)[], hasTime: () => boolean): void {
    const event = progressEventOf(this.#keys);
    const chunk = Buffer.from(`${event.length.toString(16)}\r\n${event}\r\n`);
    do {
      const stream = left.pop();
      if (stream === undefined) return;
      if (!('wake' in stream) || stream.wake === null) stream.watcher.confirm();
      else if (!this.#confirmIdle(stream, chunk)) {
        stream.watcher.confirm();
        this.#waiting.wake(stream.prefix, stream.wake);
      }
    } while (hasTime());
  }

  /** Returns false if the stream has to wake up instead. `chunk` has the framing of HTTP/1.1. */
  #confirmIdle(stream: LocalStream, chunk: Buffer): boolean {
    const { watcher, response } = stream;
    const { socket, chunkedEncoding } = response;
    watcher.position = this.#keys.history.end;
    if (!chunkedEncoding || socket?.writableLength !== 0 || !this.#continues(stream)) return false;
    watcher.keepHistory();
    socket.write(chunk);
    return true;
  }
}
