/**
 * A TCP proxy that delays every byte and preserves their order, to simulate distance between two nodes. All
 * links share a thread of their own, so that a busy load generator does not add to the delay.
 */
import { once } from 'node:events';
import { connect, createServer, type Socket } from 'node:net';
import { MessageChannel, type MessagePort, parentPort, Worker, workerData } from 'node:worker_threads';

interface Link {
  readonly from: number;
  readonly to: number;
  readonly delayMs: number;
  /** Gets a message once the link accepts connections. */
  readonly ready: MessagePort;
}

const THREAD_NAME = 'slow-link';
let thread: Worker | undefined;

if (workerData === THREAD_NAME) parentPort?.on('message', listen);

/**
 * Forwards connections from one local port to another, with a delay of `delayMs` in each direction. Runs
 * until the process exits.
 */
export async function slowLink(from: number, to: number, delayMs: number): Promise<void> {
  thread ??= new Worker(import.meta.filename, { workerData: THREAD_NAME });
  thread.unref();
  const { port1, port2: ready } = new MessageChannel();
  thread.postMessage({ from, to, delayMs, ready } satisfies Link, [ready]);
  await once(port1, 'message');
  port1.close();
}

function listen({ from, to, delayMs, ready }: Link): void {
  createServer({ noDelay: true }, (caller) => {
    const target = connect({ host: '127.0.0.1', port: to, noDelay: true });
    carry(caller, target, delayMs);
    carry(target, caller, delayMs);
  }).listen(from, '127.0.0.1', () => ready.postMessage(null, []));
}

function carry(from: Socket, to: Socket, delayMs: number): void {
  const later = (action: () => void): void => void setTimeout(action, delayMs);
  from.on('data', (chunk) => later(() => void (to.writable && to.write(chunk))));
  from.on('end', () => later(() => to.end()));
  from.on('error', () => undefined);
  // A refused or reset connection becomes a reset on the other side.
  from.on('close', (failed) => later(() => (failed ? to.resetAndDestroy() : to.destroySoon())));
}
