import { setImmediate } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { afterRead, atCallbackEnd, withTasks } from './callback-end.ts';

test('a read runs its tasks in order before it returns, including those that they add', () => {
  const order: string[] = [];
  withTasks(() => {
    atCallbackEnd(() => {
      order.push('first');
      atCallbackEnd(() => order.push('third'));
    });
    expect(afterRead(() => order.push('second'))).toBe(true);
    order.push('read');
  })(null, null);
  expect(order).toEqual(['read', 'first', 'second', 'third']);
});

test('outside of a read, a task runs in the next tick', async () => {
  const order: string[] = [];
  expect(afterRead(() => order.push('never'))).toBe(false);
  atCallbackEnd(() => order.push('task'));
  order.push('caller');
  await setImmediate();
  expect(order).toEqual(['caller', 'task']);
});

test('an exception loses no task', async () => {
  let hasRun = false;
  const read = withTasks(() => {
    atCallbackEnd(() => void (hasRun = true));
    throw new Error('broken');
  });
  expect(() => read(null, null)).toThrow('broken');
  await setImmediate();
  expect(hasRun).toBe(true);
});
