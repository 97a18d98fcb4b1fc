/**
 * Makes the write of a dialog run once, however often the user submits it. A request whose outcome is unknown
 * is kept, and the next attempt sends that very request again, with the same idempotency key.
 */
import { ApiError, hasCode } from './errors.ts';

/** The status of a command's own error, which is stored like any other reply. */
const FINAL_STATUS = 400;

export interface Write {
  readonly path: string;
  readonly body: unknown;
  readonly database: number;
}

/** The values of the headers `Idempotency-Key` and `Idempotency-Since`. */
export interface Idempotency {
  readonly key: string;
  readonly since: number;
}

type IdempotentWrite = Write & { readonly idempotency: Idempotency };

export interface WriteChannel {
  readonly send: (write: IdempotentWrite) => Promise<unknown>;
  /** Estimates the cluster's time, in ms since 1970. */
  readonly now: () => number;
}

/** `crypto.randomUUID` is missing on a page without TLS. */
export function uniqueText(): string {
  return crypto.getRandomValues(new Uint32Array(4)).join('-');
}

export class Once {
  readonly #channel: WriteChannel;
  #undecided: IdempotentWrite | null = null;

  constructor(channel: WriteChannel) {
    this.#channel = channel;
  }

  /** Whether the last write may have been applied. No other one is sent until that is known. */
  get isUndecided(): boolean {
    return this.#undecided !== null;
  }

  /** Resolves to the response to the undecided write if there is one, or else to the one from `prepare`. */
  async send<Body>(prepare: () => Write | Promise<Write>): Promise<Body> {
    if (this.#undecided !== null) return (await this.#attempt(this.#undecided)) as Body;
    const write = await prepare();
    const first = (): Promise<unknown> =>
      this.#attempt({ ...write, idempotency: { key: uniqueText(), since: this.#channel.now() } });
    // This rejection of a first attempt only corrects the estimate of the time.
    return (await first().catch((error: unknown) =>
      hasCode(error, 'HORIZON') ? first() : Promise.reject(error),
    )) as Body;
  }

  async #attempt(write: IdempotentWrite): Promise<unknown> {
    const isRetry = this.#undecided !== null;
    try {
      const response = await this.#channel.send(write);
      this.#undecided = null;
      return response;
    } catch (error) {
      // A retry that is turned away, as for want of a leader, says nothing about the earlier attempts.
      const isDecided =
        error instanceof ApiError && (isRetry ? error.status === FINAL_STATUS : !error.isUndecided);
      this.#undecided = isDecided ? null : write;
      throw error;
    }
  }
}
