import { expect, onTestFinished, test, vi } from 'vitest';
import { PACKED_STRING_BYTES_MAX } from '../types/value.ts';
import { type DeferredCall, OldText, PackedCalls } from './packed-calls.ts';

const run = (): void => {};

test('long strings are packed without a lookup, in which V8 compares all those of one length', () => {
  const keys: unknown[] = [];
  class RecordingMap extends Map<unknown, unknown> {
    override set(key: unknown, value: unknown): this {
      keys.push(key);
      return super.set(key, value);
    }
  }
  const texts = ['a', 'b', 'a'].map((end) => 'x'.repeat(PACKED_STRING_BYTES_MAX) + end);
  const calls = texts.map(
    (text, at): DeferredCall => [run, text, new OldText(text, undefined, 'k'), `k${at}`, `k${at}`],
  );
  onTestFinished(() => void vi.unstubAllGlobals());
  vi.stubGlobal('Map', RecordingMap);
  const packed = new PackedCalls([calls]);
  vi.unstubAllGlobals();
  expect(keys.map((key) => (typeof key === 'string' ? key.slice(0, 2) : key))).toEqual([
    run,
    'k0',
    'k1',
    'k2',
  ]);
  expect(packed.unpack()).toEqual([texts.map((text, at) => [run, text, text, `k${at}`, `k${at}`])]);
});
