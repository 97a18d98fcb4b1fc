/**
 * Writes denied logins and requests of both ports to the node's log, and delays the replies to wrong
 * passwords. For ACL LOG see `acl-log.ts`.
 *
 * The more wrong passwords come from one address, the longer the delay. That slows down clients that retry in
 * a loop. For clients that do not wait for the reply see `login-queue.ts`.
 */
import { LruTable } from '../../store/base/lru-table.ts';
import type { Clock } from '../clock.ts';
import { LogThrottle } from '../logging/log-throttle.ts';

/** Number of wrong passwords per address that are replied to without delay. */
export const UNDELAYED_FAILURES = 10;
/** Each further reply is delayed by this much more than the one before, in ms… */
const STEP_MS = 100;
export const DELAY_MS_MAX = 2_000;
/** …until the address has sent no wrong password for this long. */
export const FORGOTTEN_MS = 60_000;
/** Maximum addresses tracked; the one whose last wrong password is oldest is evicted first. */
export const ADDRESSES_MAX = 1_000;

interface Logger {
  warn(fields: object, text: string): void;
}

export class DenialLogger {
  readonly #clock: Clock;
  /** Wrong passwords by address, the newest last. */
  readonly #wrong = new LruTable<string, { readonly count: number; readonly at: number }>(
    ADDRESSES_MAX,
    Infinity,
  );
  #logger: Logger | null = null;
  #last = { address: '', what: '' };
  readonly #throttle: LogThrottle;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#throttle = new LogThrottle(clock, (count) => this.#write(count));
  }

  /** Sets the logger. Earlier denials are not logged. */
  logTo(logger: Logger): void {
    this.#logger = logger;
  }

  /**
   * Logs the first denial immediately. Those that follow soon after are counted in the next line. `what` must
   * already be quoted.
   */
  note(address: string, what: string): void {
    this.#last = { address, what };
    this.#throttle.add();
  }

  /** Records a wrong password. Returns the delay of its reply in ms. */
  wrongPassword(address: string, what: string): number {
    const now = this.#clock.monotonic();
    const before = this.#wrong.peek(address);
    const count = before === undefined || now - before.at > FORGOTTEN_MS ? 1 : before.count + 1;
    this.#wrong.delete(address);
    this.#wrong.add(address, { count, at: now }, 0);
    this.note(
      address,
      count > UNDELAYED_FAILURES ? `${what}, failure ${count} in a row: the reply is delayed` : what,
    );
    return Math.min(DELAY_MS_MAX, Math.max(0, count - UNDELAYED_FAILURES) * STEP_MS);
  }

  #write(refused: number): void {
    const { address, what } = this.#last;
    const others = refused === 1 ? '' : `; ${refused} denials since the last such line`;
    this.#logger?.warn({ address, refused }, `refused: ${what}${others}`);
  }
}
