import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { AcceptBursts, BURST_TURNS_MAX } from './accept-bursts.ts';

/** Accepts one connection in each turn. Returns the numbers of the turns in which a client's work has run. */
async function turnsWithWork(turns: number, msPerTurn: number): Promise<number[]> {
  let turn = 0;
  const bursts = new AcceptBursts(() => turn * msPerTurn);
  const found = new Set<number>();
  const work = (): void => void found.add(turn);
  for (turn = 1; turn <= turns; turn += 1) {
    bursts.accepted();
    if (bursts.isActive) bursts.defer(work);
    else work();
    await nextTurn();
  }
  await nextTurn();
  expect(bursts.isActive).toBe(false);
  return [...found];
}

test('a single connection defers nothing', async () => {
  expect(await turnsWithWork(1, 0)).toEqual([1]);
});

test('work is deferred until a turn accepts no connection', async () => {
  expect(await turnsWithWork(10, 0)).toEqual([1, 11]);
});

test('work runs regularly during an endless storm', async () => {
  const max = BURST_TURNS_MAX;
  expect(await turnsWithWork(2 * max, 0)).toEqual([1, max, max + 1, 2 * max]);
});

test('a burst ends sooner if its turns are slow', async () => {
  expect(await turnsWithWork(8, 50)).toEqual([1, 4, 5, 8]);
});
