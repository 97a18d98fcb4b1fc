/**
 * A client that competes for locks through `kvorum/client` and records a history. It runs in the simulator
 * and as a real process. It records when the signal of a grant aborts, but carries on writing.
 */
import type { Grant, LockOptions } from '../../../src/client/coordination/types.ts';
import { type ContenderOptions, type Environment, sleep } from './contender.ts';
import type { LockSpec } from './protocol.ts';

export interface LockLibrary {
  lock(name: string, options: LockOptions): Promise<Grant>;
  /** Resolves to the lock's incremented counter, or to `null` if the guard rejected the write. */
  increment(lock: LockSpec, grant: Grant): Promise<number | null>;
  close(): Promise<void>;
}

/** The errors that faults can cause. A full disk causes `MEMORY`. */
const EXPECTED: ReadonlySet<unknown> = new Set([
  'LOCKED',
  'UNAVAILABLE',
  'UNKNOWN',
  'APPLIED',
  'NOLEASE',
  'MEMORY',
]);
const LONG_HOLD_RATE = 0.1;
const LATE_WRITE_RATE = 0.2;

export class LibraryContender {
  /** Number of grants so far. */
  grants = 0;
  readonly #environment: Environment;
  readonly #options: ContenderOptions;
  readonly #library: LockLibrary;

  constructor(environment: Environment, options: ContenderOptions, library: LockLibrary) {
    this.#environment = environment;
    this.#options = options;
    this.#library = library;
  }

  /** Resolves when the environment is no longer active. Rejects on an error that no fault explains. */
  async run(): Promise<void> {
    while (this.#environment.isActive()) {
      await this.#attempt().catch(ignoreExpected);
      await this.#think();
    }
    await this.#library.close();
  }

  async #attempt(): Promise<void> {
    const { now, random, record, hasFaults } = this.#environment;
    const { client, locks, ttlMs } = this.#options;
    const lock = locks[Math.floor(random() * locks.length)]!;
    const { name, limit } = lock;
    const wait = [0, Math.ceil(random() * ttlMs), undefined, undefined][Math.floor(random() * 4)];
    const requestedAt = now();
    const grant = await this.#library.lock(name, { limit, wait, ttl: ttlMs });
    const at = now();
    const { token, signal, leaseId: lease } = grant;
    this.grants += 1;
    const attempt = `${this.#options.name}#${this.grants}`;
    // The lease is only known now, so attempts that fail are not recorded.
    record({ type: 'request', at: requestedAt, attempt, client, lock: name, limit, lease });
    record({ type: 'granted', at, attempt, token });
    if (signal.aborted) record({ type: 'aborted', at, attempt });
    signal.addEventListener('abort', () => record({ type: 'aborted', at: now(), attempt }));
    const write = async (): Promise<void> => {
      const sentAt = now();
      const sequence = await this.#library.increment(lock, grant).catch(ignoreExpected);
      if (sequence !== undefined) record({ type: 'write', sentAt, at: now(), attempt, sequence });
    };
    while (random() < 0.6) {
      await write();
      await this.#think();
    }
    if (hasFaults() && random() < LONG_HOLD_RATE) {
      await sleep(this.#environment, 2 * ttlMs * random());
      await write();
    }
    record({ type: 'releasing', at: now(), attempt });
    await grant.release();
    if (random() < LATE_WRITE_RATE) await write();
  }

  #think(): Promise<void> {
    return sleep(this.#environment, 2 * this.#options.thinkMs * this.#environment.random());
  }
}

function ignoreExpected(error: unknown): undefined {
  if (!EXPECTED.has((error as { code?: unknown }).code)) throw error;
}
