/**
 * A cheaper `process.nextTick` for work that a socket read causes. Node's tick queue takes about 2 % of the
 * time of a small log entry for each task, because its code is no longer in the CPU's caches.
 */

const tasks: (() => void)[] = [];
let isInCallback = false;

/** Runs `task` when the current callback of the event loop ends, before any other I/O. */
export function atCallbackEnd(task: () => void): void {
  if (!afterRead(task)) process.nextTick(task);
}

/** Like {@link atCallbackEnd}, but does nothing and returns false unless the callback is a socket read. */
export function afterRead(task: () => void): boolean {
  if (isInCallback) tasks.push(task);
  return isInCallback;
}

/** Wraps the callback for the reads of a socket, so that it runs its own tasks before it returns. */
export function withTasks<A, B>(callback: (a: A, b: B) => void): (a: A, b: B) => void {
  return (a, b) => {
    isInCallback = true;
    try {
      callback(a, b);
      for (let task = tasks.shift(); task !== undefined; task = tasks.shift()) task();
    } finally {
      isInCallback = false;
      // Tasks are left only after an exception.
      if (tasks.length > 0) for (const task of tasks.splice(0)) process.nextTick(task);
    }
  };
}
