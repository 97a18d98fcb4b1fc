/** The signals that stop a node or a gateway. */
import type { Logger } from 'pino';
import { exit } from './exit.ts';

/**
 * Signals within this time count as one request to stop. A terminal and systemd signal all processes of a
 * group, and npm, which is one of them, passes the signal on as well.
 */
const SIGNAL_DEBOUNCE_MS = 500;

/**
 * Resolves on the first stop signal. Another signal more than {@link SIGNAL_DEBOUNCE_MS} later exits
 * immediately.
 */
export function stopSignal(log: Logger): Promise<NodeJS.Signals> {
  return new Promise((resolve) => {
    let asked = false;
    let exitsOnNextSignal = false;
    const onSignal = (signal: NodeJS.Signals): void => {
      if (exitsOnNextSignal) {
        log.warn(`${signal} again: stopping immediately`);
        log.flush();
        exit(1);
      }
      if (asked) return;
      asked = true;
      resolve(signal);
      // After the event loop was blocked, timers run before the signals that arrived meanwhile, and
      // immediates run after them.
      setTimeout(() => setImmediate(() => (exitsOnNextSignal = true)), SIGNAL_DEBOUNCE_MS);
    };
    process.on('SIGTERM', onSignal).on('SIGINT', onSignal);
  });
}
