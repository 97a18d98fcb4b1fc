/**
 * Delivers the heartbeats of a busy node that uses TLS.
 *
 * A TLS socket completes only one write in each turn of the event loop, so the streams fall silent during a
 * slow request. The node then also passes its heartbeats to a thread, which posts them to the peers over
 * connections of its own. The thread sends nothing by itself, so a stuck node is still silent.
 *
 * The heap's share of `--memory` leaves a small, full node no room for the thread. Such a node does without
 * it, because an election costs less than a process that its container kills.
 */
import type { SecureContextOptions } from 'node:tls';
import { Worker } from 'node:worker_threads';
import type { Logger } from 'pino';

/** A POST without a body. */
export interface Delivery {
  readonly url: string;
  readonly path: string;
  readonly headers: Readonly<Record<string, string>>;
}

export interface CourierMessage extends Delivery {
  /** Present in the first message, and when they have changed. */
  readonly credentials: SecureContextOptions | null;
}

export interface CourierOptions {
  /** The path of `courier-thread`. */
  readonly program: string;
  /** Returns a new object when they have changed. */
  readonly credentials: () => SecureContextOptions;
  /** Returns how much the process can grow within its memory limit. */
  readonly freeBytes: () => number;
  readonly logger: Pick<Logger, 'warn'>;
}

const RESOURCE_LIMITS = { maxYoungGenerationSizeMb: 2, maxOldGenerationSizeMb: 32, codeRangeSizeMb: 8 };
const MIB: number = 2 ** 20;
/** The thread ends when less memory is free, and starts only if it leaves this much. */
const FREE_BYTES_MIN: number = 16 * MIB;
const THREAD_BYTES: number = 20 * MIB;
const MEMORY_CHECK_INTERVAL_MS = 250;
const CONSEQUENCE = 'so a slow request may cause an election';

export class Courier {
  readonly #options: CourierOptions;
  /** Started at the first delivery, which most nodes never make. */
  #thread: Worker | null = null;
  #sentCredentials: SecureContextOptions | null = null;
  #memoryCheck: NodeJS.Timeout | undefined;
  #hasReportedMemory = false;

  constructor(options: CourierOptions) {
    this.#options = options;
  }

  /** Needs no turn of the event loop. The delivery may get lost. */
  deliver(delivery: Delivery): void {
    try {
      if (this.#thread === null && !this.#hasRoom()) return;
      this.#thread ??= this.#start();
      const current = this.#options.credentials();
      const credentials = current === this.#sentCredentials ? null : current;
      this.#thread.postMessage({ ...delivery, credentials } satisfies CourierMessage, []);
      this.#sentCredentials = current;
    } catch (error) {
      // The caller is in the middle of a request, which must not fail on this node alone.
      this.#onError(error);
    }
  }

  /** Ends the thread. The next delivery starts another. */
  async close(): Promise<void> {
    const thread = this.#thread;
    clearInterval(this.#memoryCheck);
    this.#thread = this.#sentCredentials = null;
    await thread?.terminate();
  }

  #hasRoom(): boolean {
    const { freeBytes, logger } = this.#options;
    if (freeBytes() >= THREAD_BYTES + FREE_BYTES_MIN) return true;
    if (!this.#hasReportedMemory)
      logger.warn(`--memory leaves no room for the thread for heartbeats, ${CONSEQUENCE}. Raise --memory`);
    this.#hasReportedMemory = true;
    return false;
  }

  #start(): Worker {
    const { program, freeBytes } = this.#options;
    // The thread needs neither the preloaded modules of the process nor its standard streams.
    const isolated = { execArgv: [], env: {}, stdout: true, stderr: true };
    const thread = new Worker(program, { ...isolated, resourceLimits: RESOURCE_LIMITS });
    thread.on('error', this.#onError).on('exit', () => {
      if (this.#thread === thread) void this.close();
    });
    thread.unref();
    this.#memoryCheck = setInterval(() => {
      if (freeBytes() < FREE_BYTES_MIN) void this.close();
    }, MEMORY_CHECK_INTERVAL_MS).unref();
    return thread;
  }

  readonly #onError = (err: unknown): void =>
    this.#options.logger.warn({ err }, `the thread for heartbeats failed, ${CONSEQUENCE}`);
}
