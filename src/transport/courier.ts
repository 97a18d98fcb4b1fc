/**
 * Delivers the heartbeats of a busy node that uses TLS.
 *
 * A TLS socket completes only one write in each turn of the event loop, so the streams fall silent during a
 * slow request. The node then also passes its heartbeats to a thread, which posts them to the peers over
 * connections of its own. The thread sends nothing by itself, so a stuck node is still silent.
 */
import type { SecureContextOptions } from 'node:tls';
import { Worker } from 'node:worker_threads';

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

const RESOURCE_LIMITS = { maxYoungGenerationSizeMb: 2, maxOldGenerationSizeMb: 32, codeRangeSizeMb: 8 };

export class Courier {
  readonly #program: string;
  readonly #credentials: () => SecureContextOptions;
  readonly #onError: (error: unknown) => void;
  /** Started at the first delivery, which most nodes never make. */
  #thread: Worker | null = null;
  #sentCredentials: SecureContextOptions | null = null;

  /** `program`: the path of `courier-thread`. `credentials`: returns a new object when they have changed. */
  constructor(program: string, credentials: () => SecureContextOptions, onError: (error: unknown) => void) {
    this.#program = program;
    this.#credentials = credentials;
    this.#onError = onError;
  }

  /** Needs no turn of the event loop. The delivery may get lost. */
  deliver(delivery: Delivery): void {
    try {
      this.#thread ??= this.#start();
      const current = this.#credentials();
      const credentials = current === this.#sentCredentials ? null : current;
      this.#thread.postMessage({ ...delivery, credentials } satisfies CourierMessage, []);
      this.#sentCredentials = current;
    } catch (error) {
      // The caller is in the middle of a request, which must not fail on this node alone.
      this.#onError(error);
    }
  }

  async close(): Promise<void> {
    await this.#thread?.terminate();
  }

  #start(): Worker {
    // The thread needs neither the preloaded modules of the process nor its standard streams.
    const isolated = { execArgv: [], env: {}, stdout: true, stderr: true };
    const thread = new Worker(this.#program, { ...isolated, resourceLimits: RESOURCE_LIMITS })
      .on('error', this.#onError)
      .on('exit', () => (this.#thread = this.#sentCredentials = null));
    thread.unref();
    return thread;
  }
}
