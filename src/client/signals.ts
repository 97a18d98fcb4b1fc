/** Helpers for `AbortSignal`. */
import { invalidArgument } from '../common/arguments.ts';

/** Also accepts the signals of another realm, such as those of jsdom. */
export function isSignal(value: unknown): boolean {
  return typeof (value as Partial<AbortSignal> | null)?.addEventListener === 'function';
}

export function checkSignal(signal: AbortSignal | undefined): void {
  if (signal !== undefined && !isSignal(signal)) throw invalidArgument('signal', signal, 'an AbortSignal');
}

/** All functions of a signal share one listener, because adding a listener searches the existing ones. */
const callbacks = new WeakMap<AbortSignal, Set<() => void>>();

function runCallbacks(this: AbortSignal): void {
  for (const run of callbacks.get(this) ?? []) run();
  callbacks.delete(this);
}

/** Calls `run` when the signal aborts, or now if it has. Returns a function that removes the listener. */
export function onAbort(signal: AbortSignal | undefined, run: () => void): () => void {
  if (signal === undefined) return () => {};
  if (signal.aborted) {
    run();
    return () => {};
  }
  const all = callbacks.get(signal) ?? new Set();
  callbacks.set(signal, all.add(run));
  signal.addEventListener('abort', runCallbacks, { once: true });
  return () => {
    if (all.delete(run) && all.size === 0) signal.removeEventListener('abort', runCallbacks);
  };
}

/**
 * Returns a controller whose signal calls `check` whenever it is inspected. `check` can then abort it even
 * though a blocked event loop has not run the timer for that.
 */
export function checkedController(check: () => void): AbortController {
  const controller = new AbortController();
  const { signal } = controller;
  const isAborted = (): boolean => {
    check();
    return Reflect.get(AbortSignal.prototype, 'aborted', signal);
  };
  Object.defineProperties(signal, {
    aborted: { get: isAborted },
    throwIfAborted: {
      value(): void {
        if (isAborted()) throw signal.reason;
      },
    },
  });
  return controller;
}
