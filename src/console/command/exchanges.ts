/**
 * The commands that were entered, with their replies, and the line that is being typed. They outlast the
 * page, so a reply may arrive while another one is open. They are cleared when the user changes.
 */
import { login } from '../base/api.ts';
import type { ApiError } from '../base/errors.ts';
import { errorText } from './reply-text.ts';

export const EXCHANGES_MAX = 100;
const SKIPPED = 'Not sent: an earlier line has failed.';

export interface Exchange {
  readonly line: string;
  readonly database: number;
  reply?: { readonly text: string; readonly failed: boolean; readonly ms: number };
}

/** The command line itself has rejected a line. */
export class NotSent extends Error {}

class Exchanges {
  readonly list: Exchange[] = [];
  /** Whether older exchanges were dropped. */
  isCut = false;
  draft = '';
  /** Set by the page that shows the list. */
  onChange = (): void => {};
  /** Commands run in the order in which they were typed. */
  #queue: Promise<void> = Promise.resolve();
  #logins = 0;

  constructor() {
    login.addEventListener('change', () => {
      this.#logins += 1;
      this.draft = '';
      this.clear();
    });
  }

  clear(): void {
    this.list.length = 0;
    this.isCut = false;
    this.onChange();
  }

  /** Runs the lines until one fails, because the others may rely on it, as on a SELECT or a MULTI. */
  run(lines: readonly string[], database: number, replyTo: (line: string) => Promise<string>): void {
    const batch = lines.map((line): Exchange => ({ line, database }));
    const logins = this.#logins;
    for (const exchange of batch) this.list.push(exchange);
    this.isCut ||= this.list.length > EXCHANGES_MAX;
    this.list.splice(0, this.list.length - EXCHANGES_MAX);
    this.onChange();
    this.#queue = this.#queue.then(async () => {
      let failure: Exchange | undefined;
      for (const exchange of batch) {
        if (logins !== this.#logins) return;
        const began = performance.now();
        const reply = await (failure ? Promise.reject(new NotSent(SKIPPED)) : replyTo(exchange.line)).then(
          (text) => ({ text, failed: false }),
          (error: ApiError) => ({
            text: error instanceof NotSent ? error.message : errorText(error),
            failed: true,
          }),
        );
        exchange.reply = { ...reply, ms: performance.now() - began };
        if (reply.failed && failure === undefined) {
          failure = exchange;
          // In a long batch, it may have been dropped from the list.
          if (this.isCut && !this.list.includes(failure)) this.list[0] = failure;
        }
        this.onChange();
      }
    });
  }
}

export const exchanges: Exchanges = new Exchanges();
