import { expect, test } from 'vitest';
import { Harness } from '../../store/testing/harness.ts';
import { StoreEvents } from '../engine/store-events.ts';
import { History, UNWATCHED_BYTES } from './history.ts';
import { TextRing } from './text-ring.ts';

test.each([30_000, 700_000])(
  'the oldest retained change is intact after a ring buffer of %i bytes has wrapped around many times',
  (bytes) => {
    const harness = new Harness();
    const history = new History(harness.store, bytes);
    new StoreEvents(harness.store).watch(history);
    const valueAt = (at: number) => `${at}`.padEnd((at * 7919) % 4300, `\xfe${at}`);
    for (let at = 0; at < 3000; at++) {
      // The second value replaces the first.
      harness.run('MSET', `key:${at}`, valueAt(at + 1), `key:${at}`, valueAt(at));
      for (const position of [history.start, at])
        expect(history.at(position)).toMatchObject({ key: `key:${position}`, value: valueAt(position) });
    }
    expect(history.end - history.start).toBeGreaterThan(6);
  },
);

test('the untouched part of the buffers shrinks only as changes are retained', () => {
  const harness = new Harness();
  const bytes = 4 * UNWATCHED_BYTES;
  const history = new History(harness.store, bytes);
  new StoreEvents(harness.store).watch(history);
  const fill = () => {
    for (let at = 0; at < 4000; at++) harness.run('SET', 'key', 'v'.repeat(3000));
  };
  fill();
  const unwatched = history.untouchedBytes;
  expect(unwatched).toBeGreaterThan(bytes - UNWATCHED_BYTES);
  history.grow();
  expect(history.untouchedBytes).toBe(unwatched);
  fill();
  expect(history.untouchedBytes).toBeLessThan(unwatched - (bytes - UNWATCHED_BYTES));
  expect(history.untouchedBytes).toBeGreaterThanOrEqual(0);
});

test.each([0, 8192, 12_000])(
  'the history is short until a watcher appears after %i changes, and loses none of the later ones',
  (before) => {
    const harness = new Harness();
    const history = new History(harness.store, 2 * UNWATCHED_BYTES);
    new StoreEvents(harness.store).watch(history);
    history.wantPrevious();
    const valueAt = (at: number) => `${at}`.padEnd(20 + (at % 19), '.');
    const write = (from: number, to: number): void => {
      // The second value replaces the first.
      for (let at = from; at < to; at++) harness.run('MSET', 'key', 'replaced', 'key', valueAt(at));
    };
    write(0, before);
    expect(history.end - history.start).toBe(Math.min(before, 8192));
    history.grow();
    write(before, before + 17_000);
    expect(history.end - history.start).toBe(16_384);
    const wrong = [];
    for (let at = history.start; at < history.end; at++) {
      const previous = history.isLost(at, 0, true) ? 'lost' : history.previousAt(at);
      if (history.at(at).value !== valueAt(at) || (at >= before && previous !== valueAt(at - 1)))
        wrong.push(at);
    }
    expect(wrong).toEqual([]);
  },
);

test('a first watcher loses no previous value while their ring fills up and grows', () => {
  const harness = new Harness();
  const history = new History(harness.store, 2 * UNWATCHED_BYTES);
  new StoreEvents(harness.store).watch(history);
  history.grow();
  history.wantPrevious();
  for (let count = 0; count < 400; count++) {
    harness.run('SET', 'key', 'v'.repeat(1000));
    expect(history.isLost(0, 0, true)).toBe(false);
  }
});

test.each([0, 100, 20_000])(
  'a history that shrinks after %i changes keeps the newest, and grows again',
  (count) => {
    const harness = new Harness();
    const history = new History(harness.store, 2 * UNWATCHED_BYTES);
    new StoreEvents(harness.store).watch(history);
    history.wantPrevious();
    const write = (changes: number): void => {
      for (let left = changes; left > 0; left--) harness.run('SET', 'key', `${history.end}`);
    };
    const newest = (changes: number): string =>
      JSON.stringify(
        Array.from({ length: changes }, (_, at) => [
          history.at(history.end - 1 - at),
          history.previousAt(history.end - 1 - at),
        ]),
      );
    history.grow();
    write(count);
    const kept = Math.min(count, 8192);
    const before = newest(kept);
    history.shrink();
    expect([history.end - history.start, newest(kept)]).toEqual([kept, before]);
    expect(history.isLost(history.start, 0, true)).toBe(false);
    history.grow();
    write(17_000);
    expect(history.end - history.start).toBe(16_384);
    for (let at = history.start; at < history.end; at += 97) expect(history.at(at).value).toBe(`${at}`);
  },
);

test('a page of the ring buffer is not reused while it still holds a retained change', () => {
  const valueAt = (slot: number) => `${slot}`.padEnd(4000, '.');
  for (let kept = 0; kept < 70; kept++) {
    const ring = new TextRing(280, 1_200_000);
    for (let slot = 0; slot < 140; slot++) ring.put(slot, '', valueAt(slot));
    for (let slot = 0; slot < kept; slot++) ring.empty(slot, 'oldest');
    for (let slot = 140; slot < 280; slot++) ring.put(slot, '', valueAt(slot));
    for (let slot = kept; slot < 280; slot++) expect(ring.valueAt(slot)).toBe(valueAt(slot));
  }
});
