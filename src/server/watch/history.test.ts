import { expect, test } from 'vitest';
import { Harness } from '../../store/testing/harness.ts';
import { StoreEvents } from '../engine/store-events.ts';
import { History } from './history.ts';

test.each([30_000, 700_000])(
  'the oldest change is whole when a ring of %i bytes has gone round many times',
  (bytes) => {
    const harness = new Harness();
    const history = new History(harness.store, bytes);
    new StoreEvents(harness.store).watch(history);
    const valueAt = (at: number) => `${at}`.padEnd((at * 7919) % 4300, `\xfe${at}`);
    for (let at = 0; at < 3000; at++) {
      // The second value takes the place of the first.
      harness.run('MSET', `key:${at}`, valueAt(at + 1), `key:${at}`, valueAt(at));
      for (const position of [history.start, at])
        expect(history.at(position)).toMatchObject({ key: `key:${position}`, value: valueAt(position) });
    }
    expect(history.end - history.start).toBeGreaterThan(6);
  },
);
