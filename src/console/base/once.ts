/**
 * Makes the write of a dialog run once, however often the user submits it. A request whose outcome is unknown
 * is kept, and the next attempt sends that very request again, with the same idempotency key.
 */
import { ApiError, hasCode, isTooNew } from './errors.ts';

/** The status of a command's own error, which is stored like any other reply. */
const FINAL_STATUS = 400;
/**
 * The statuses that further retries would get too: no permission, past the horizon or read-only, and full.
 */
const LASTING_STATUSES: ReadonlySet<number> = new Set([403, 409, 507]);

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

  /** Whether the last write may have been applied. No other one is sent while a retry can find out. */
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
      this.#undecided = write;
      if (!(error instanceof ApiError)) throw error;
      if (isRetry ? decidesAllAttempts(error) : !error.isUndecided) this.#undecided = null;
      else if (LASTING_STATUSES.has(error.status)) {
        this.#undecided = null;
        throw new Error(
          `The change may have been applied, and a retry can’t find out (${error.code}). Check before you repeat it.`,
          { cause: error },
        );
      }
      throw error;
    }
  }
}

/**
 * A retry that is turned away, as for want of a leader, says nothing about the earlier attempts. But what is
 * too new now was too new before, because the version of a cluster never falls.
 */
function decidesAllAttempts(error: ApiError): boolean {
  return error.status === FINAL_STATUS || hasCode(error, 'APPLIED') || isTooNew(error);
}
