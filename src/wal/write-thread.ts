/**
 * A thread that performs one write at a time, for `direct-storage.ts`. A job in Node's thread pool costs
 * about ten system calls; a write here costs five.
 *
 * ```
 *   IDLE ──start──▶ AWAITED ──thread has written, wakes the caller──▶ IDLE
 *     │                │ WAIT_MS_MAX has passed
 *     └────start──▶ DETACHED ──thread has written, posts a message──▶ IDLE
 * ```
 *
 * Waiting for the thread is cheaper than a message, which takes two more polls of the event loop. But a
 * waiting event loop serves no requests. So it waits only if the caller allows it and the previous write was
 * fast, and never longer than `WAIT_MS_MAX`.
 */
import { Worker } from 'node:worker_threads';
import { alignedBytes } from './direct-io.ts';

/** Size of the memory that is shared with the thread. */
export const WRITE_BYTES_MAX: number = 1024 * 1024;
/** Longest time for which a write blocks the event loop. */
export const WAIT_MS_MAX = 1;

const STATES = { idle: 0, awaited: 1, detached: 2 } as const;
/** Indexes in `SharedBuffers.job`. `result`: the number of bytes written, or a negative errno. */
const FIELDS = { fd: 0, length: 1, position: 2, result: 3, durationMs: 4 } as const;

interface SharedBuffers {
  readonly state: Int32Array;
  readonly job: Float64Array;
  readonly bytes: Uint8Array;
}

/** Receives the number of bytes written, or a negative errno. If the thread has died, it receives 0. */
export type OnWritten = (result: number) => void;

/** Like `process.nextTick`: how the process schedules its writes to sockets. */
export type NextTick = (task: () => void) => void;

const RESOLVED = Promise.resolve();

/** The program of the thread. It is passed as source text, so it must not refer to anything in this file. */
function threadMain(states: typeof STATES, fields: typeof FIELDS): void {
  const fs = process.getBuiltinModule('node:fs');
  const { parentPort, workerData } = process.getBuiltinModule('node:worker_threads');
  // The build turns a use of the global into an import.
  const { performance } = globalThis;
  const { state, job, bytes } = workerData as SharedBuffers;
  // The first message signals that the thread is ready.
  parentPort?.postMessage(null, []);
  for (;;) {
    while (Atomics.load(state, 0) === states.idle) Atomics.wait(state, 0, states.idle);
    const startedAt = performance.now();
    try {
      job[fields.result] = fs.writeSync(
        job[fields.fd] ?? -1,
        bytes,
        0,
        job[fields.length],
        job[fields.position],
      );
    } catch (error) {
      job[fields.result] = (error as NodeJS.ErrnoException).errno ?? 0;
    }
    job[fields.durationMs] = performance.now() - startedAt;
    if (Atomics.exchange(state, 0, states.idle) === states.awaited) Atomics.notify(state, 0);
    else parentPort?.postMessage(null, []);
  }
}

let writesInFlight = 0;

/** Whether any thread of this process is in a write. `process.exit` would wait for it. */
export function isAnyThreadWriting(): boolean {
  return writesInFlight > 0;
}

export class WriteThread {
  readonly #shared: SharedBuffers;
  readonly #worker: Worker;
  readonly #nextTick: NextTick;
  #status: 'starting' | 'running' | 'ended' = 'starting';
  #onWritten: OnWritten | null = null;
  /** Whether the callback of an awaited write is running. */
  #hasJustWaited = false;

  /** Throws if the process may not create threads or WebAssembly memory. */
  constructor(nextTick: NextTick) {
    this.#nextTick = nextTick;
    this.#shared = {
      state: new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT)),
      job: new Float64Array(
        new SharedArrayBuffer(Object.keys(FIELDS).length * Float64Array.BYTES_PER_ELEMENT),
      ),
      bytes: alignedBytes(WRITE_BYTES_MAX),
    };
    const program = `(${threadMain.toString()})(${JSON.stringify(STATES)}, ${JSON.stringify(FIELDS)})`;
    // The thread needs neither the preloaded modules of the process nor its standard streams.
    const isolated = { execArgv: [], env: {}, stdout: true, stderr: true };
    this.#worker = new Worker(program, { eval: true, workerData: this.#shared, ...isolated })
      .on('message', () => this.#onMessage())
      // An `exit` event follows.
      .on('error', () => undefined)
      .on('exit', () => {
        this.#status = 'ended';
        this.#finish(0);
      });
    this.#worker.unref();
  }

  /** Whether {@link write} may be called. */
  get isReady(): boolean {
    return this.#status === 'running' && this.#onWritten === null;
  }

  /** Starts a write of at most `WRITE_BYTES_MAX`. Calls `onWritten` once, after this call has returned. */
  write(fd: number, bytes: Uint8Array, position: number, mayBlock: boolean, onWritten: OnWritten): void {
    const { state, job } = this.#shared;
    // If every callback started the next write and waited for it, the event loop would never run.
    const waits = mayBlock && !this.#hasJustWaited && (job[FIELDS.durationMs] ?? 0) < WAIT_MS_MAX;
    this.#shared.bytes.set(bytes);
    job[FIELDS.fd] = fd;
    job[FIELDS.length] = bytes.length;
    job[FIELDS.position] = position;
    this.#onWritten = onWritten;
    writesInFlight += 1;
    Atomics.store(state, 0, waits ? STATES.awaited : STATES.detached);
    Atomics.notify(state, 0);
    if (waits) this.#nextTick(this.#waitAfterTicks);
    else this.#worker.ref();
  }

  /** Call when no write is in flight. */
  async stop(): Promise<void> {
    this.#status = 'ended';
    await this.#worker.terminate();
  }

  /**
   * Frames for other nodes and replies to clients are sent in `nextTick` callbacks, and must not wait for the
   * disk. A microtask that is queued by such a callback runs after all of them. `queueMicrotask` would also
   * create an async resource.
   */
  readonly #waitAfterTicks = (): void => void RESOLVED.then(this.#wait);

  readonly #wait = (): void => {
    const { state, job } = this.#shared;
    Atomics.wait(state, 0, STATES.awaited, WAIT_MS_MAX);
    if (Atomics.compareExchange(state, 0, STATES.awaited, STATES.detached) === STATES.awaited)
      return this.#worker.ref();
    this.#hasJustWaited = true;
    this.#finish(job[FIELDS.result] ?? 0);
    this.#hasJustWaited = false;
  };

  #onMessage(): void {
    if (this.#status === 'starting') this.#status = 'running';
    else if (this.#status === 'running') {
      this.#worker.unref();
      this.#finish(this.#shared.job[FIELDS.result] ?? 0);
    }
  }

  #finish(result: number): void {
    const onWritten = this.#onWritten;
    if (onWritten === null) return;
    this.#onWritten = null;
    writesInFlight -= 1;
    onWritten(result);
  }
}
