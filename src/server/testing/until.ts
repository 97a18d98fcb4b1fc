import { setImmediate } from 'node:timers/promises';

/** Resolves once `condition` holds. Checks it in every turn of the event loop, and needs no timers. */
export async function until(condition: () => boolean): Promise<void> {
  while (!condition()) await setImmediate();
}

/** Resolves, once `count` has reached `total`, to its largest increase in one turn of the event loop. */
export async function mostPerTurn(count: () => number, total: number): Promise<number> {
  let most = 0;
  for (let before = count(); before < total; before = count()) {
    await setImmediate();
    most = Math.max(most, count() - before);
  }
  return most;
}
