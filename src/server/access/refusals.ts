/**
 * Logs refused users of both ports in the log of the node, and delays the answers to wrong passwords. For ACL
 * LOG see `acl-log.ts`.
 *
 * The more wrong passwords come from one address, the later they are answered. That slows down clients that
 * retry in a loop. For clients that do not wait for the answer see `login-queue.ts`.
 */
import type { Clock } from '../clock.ts';

/** Wrong passwords of one address that are answered at once. */
export const ANSWERED_AT_ONCE = 10;
/** Each further answer is delayed by so much more than the one before, in ms… */
const STEP_MS = 100;
export const DELAY_MS_MAX = 2_000;
/** …until the address has sent no wrong password for so long. */
export const FORGOTTEN_MS = 60_000;
/** Addresses that are remembered; the one that was refused longest ago is forgotten first. */
export const ADDRESSES_MAX = 1_000;
/** The shortest time between two lines in the log. */
export const LOG_EVERY_MS = 10_000;

interface Logger {
  warn(fields: object, text: string): void;
}

export class Refusals {
  readonly #clock: Clock;
  /** Wrong passwords by address, the newest last. */
  readonly #wrong = new Map<string, { readonly count: number; readonly at: number }>();
  #logger: Logger | null = null;
  #untold = 0;
  #last = { address: '', what: '' };
  /** Whether a line was written within the last {@link LOG_EVERY_MS}. */
  #waits = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Sets the logger. Earlier refusals are not logged. */
  logTo(logger: Logger): void {
    this.#logger = logger;
  }

  /**
   * Logs the first refusal at once. Those that soon follow are counted in the next line. `what` is quoted
   * text.
   */
  note(address: string, what: string): void {
    this.#untold += 1;
    this.#last = { address, what };
    if (!this.#waits) this.#tell();
  }

  /** Notes a wrong password. Returns the delay of its answer in ms. */
  wrongPassword(address: string, what: string): number {
    const now = this.#clock.monotonic();
    const before = this.#wrong.get(address);
    const count = before === undefined || now - before.at > FORGOTTEN_MS ? 1 : before.count + 1;
    this.#wrong.delete(address);
    this.#wrong.set(address, { count, at: now });
    const [oldest] = this.#wrong.keys();
    if (this.#wrong.size > ADDRESSES_MAX && oldest !== undefined) this.#wrong.delete(oldest);
    this.note(address, count > ANSWERED_AT_ONCE ? `${what}, number ${count} in a row: answered late` : what);
    return Math.min(DELAY_MS_MAX, Math.max(0, count - ANSWERED_AT_ONCE) * STEP_MS);
  }

  #tell(): void {
    this.#waits = this.#untold > 0;
    if (!this.#waits) return;
    const { address, what } = this.#last;
    const refused = this.#untold;
    this.#untold = 0;
    const others = refused === 1 ? '' : `; ${refused} refusals since the last such line`;
    this.#logger?.warn({ address, refused }, `refused: ${what}${others}`);
    this.#clock.after(LOG_EVERY_MS, () => this.#tell());
  }
}
