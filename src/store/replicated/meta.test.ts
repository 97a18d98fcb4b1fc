import { expect, onTestFinished, test, vi } from 'vitest';
import { ByteWriter } from '../base/bytes.ts';
import { StateMachine } from '../state-machine.ts';

test('a digest encodes scripts step by step, as they were at its start', () => {
  const store = new StateMachine();
  for (let at = 0; at < 1000; at++) store.meta.set('scripts', `${at}`, 'x'.repeat(4000));
  const expected = store.digest();
  const encoded = vi.spyOn(ByteWriter.prototype, 'view');
  onTestFinished(() => encoded.mockRestore());
  const digest = store.startDigest();
  let result = digest.step();
  expect(encoded.mock.calls.length).toBeLessThan(100);
  store.meta.clear('scripts');
  while (result === null) result = digest.step();
  expect(result).toBe(expected);
});
