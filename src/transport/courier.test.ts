import { EventEmitter } from 'node:events';
import { expect, onTestFinished, test, vi } from 'vitest';
import { Courier } from './courier.ts';

const MIB = 2 ** 20;
const DELIVERY = { url: 'https://127.0.0.1:1', path: '/', headers: {} };

const threads = vi.hoisted(() => [] as { messages: unknown[]; hasEnded: boolean }[]);
vi.mock('node:worker_threads', () => ({
  Worker: class extends EventEmitter {
    messages: unknown[] = [];
    hasEnded = false;
    constructor() {
      super();
      threads.push(this);
    }
    postMessage = (message: unknown) => this.messages.push(message);
    terminate = () => (this.hasEnded = true);
    unref = () => {};
  },
}));

test('the thread runs only while it fits into the memory limit', () => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  let free = 30 * MIB;
  const [credentials, warn] = [{ ca: 'ca' }, vi.fn()];
  const options = { program: '', credentials: () => credentials, freeBytes: () => free, logger: { warn } };
  const courier = new Courier(options);
  courier.deliver(DELIVERY);
  courier.deliver(DELIVERY);
  expect(threads).toEqual([]);
  expect(warn).toHaveBeenCalledExactlyOnceWith(expect.stringContaining('Raise --memory'));

  for (const at of [0, 1]) {
    free = 40 * MIB;
    courier.deliver(DELIVERY);
    free = 20 * MIB;
    vi.advanceTimersByTime(1000);
    expect(threads[at]).toMatchObject({ messages: [{ ...DELIVERY, credentials }], hasEnded: false });
    free = 10 * MIB;
    vi.advanceTimersByTime(1000);
    expect(threads[at]?.hasEnded).toBe(true);
  }
});
