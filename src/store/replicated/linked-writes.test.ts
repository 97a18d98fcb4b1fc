import { describe, expect, test } from 'vitest';
import { ByteReader } from '../base/bytes.ts';
import { type LinkedWrite, LinkedWrites } from './linked-writes.ts';

const readerOf = (text: string) => new ByteReader(Buffer.from(text, 'latin1'));

function write(position: number, changes: Partial<LinkedWrite> = {}): LinkedWrite {
  return {
    kind: 'link',
    sender: 'a',
    attempt: 1,
    position,
    acknowledged: 0,
    since: 1,
    isResent: false,
    receivers: [],
    ...changes,
  };
}

function run(table: LinkedWrites, each: LinkedWrite, reply: string, now = 10) {
  expect(table.check(each, now)).toBe(true);
  table.record(each, reply);
}

describe('the writes of a gateway', () => {
  test('keep their replies until a later write acknowledges them', () => {
    const table = new LinkedWrites();
    run(table, write(10), 'one');
    run(table, write(20), 'two');
    expect(table.check(write(10, { attempt: 2 }), 10)).toBe('one');
    run(table, write(30, { attempt: 2, acknowledged: 10 }), 'three');
    const again = [10, 20, 30].map((position) => table.check(write(position, { attempt: 3 }), 10));
    expect(again).toEqual([false, 'two', 'three']);
  });

  test('are fenced by a later attempt, even by one that has recorded nothing', () => {
    const table = new LinkedWrites();
    expect(table.check(write(10, { attempt: 2 }), 10)).toBe(true);
    expect(table.check(write(10), 10)).toBe(false);
  });

  test('do not run after a later write of their sender', () => {
    const table = new LinkedWrites();
    run(table, write(20), 'two');
    expect(table.check(write(10, { attempt: 2 }), 10)).toBe(false);
  });

  test('do not run again when newer replies have displaced theirs', () => {
    const table = new LinkedWrites(10, 2000);
    run(table, write(10), 'a'.repeat(1000));
    run(table, write(10, { sender: 'b' }), 'b'.repeat(1000));
    expect(table.check(write(10), 10)).toBe(false);
    expect(table.check(write(10, { sender: 'b' }), 10)).toBe('b'.repeat(1000));
    run(table, write(20), 'next');
  });

  test('lose their replies after ten minutes without use', () => {
    const table = new LinkedWrites();
    run(table, write(10), 'idle', 10);
    run(table, write(10, { sender: 'b' }), 'recent', 20);
    run(table, write(10, { sender: 'c' }), 'new', 600_015);
    expect(['a', 'b'].map((sender) => table.check(write(10, { sender }), 600_015))).toEqual([
      false,
      'recent',
    ]);
  });

  test('do not run again when their sender was evicted, whereas newer ones run', () => {
    const table = new LinkedWrites(2);
    run(table, write(10), 'one', 50);
    run(table, write(10, { sender: 'b' }), 'one', 60);
    run(table, write(10, { sender: 'c' }), 'one', 70);
    run(table, write(20, { sender: 'b' }), 'an old client that is still there', 80);
    expect(table.check(write(10), 80)).toBe(false);
    expect(table.check(write(20, { since: 75 }), 80)).toBe(true);
  });

  test('are known to the shard that takes their slots', () => {
    const [source, target] = [new LinkedWrites(), new LinkedWrites()];
    run(source, write(10), 'one');
    run(target, write(20), 'two');
    run(source, write(30, { attempt: 2 }), 'three');
    target.merge(readerOf(source.recordOf('a')!));
    expect(target.check(write(40), 10)).toBe(false);
    expect([10, 20, 30].map((at) => target.check(write(at, { attempt: 2 }), 10))).toEqual([
      'one',
      'two',
      'three',
    ]);
    target.mergeHorizon(5);
    expect(target.check(write(40, { attempt: 2 }), 10)).toBe(false);
  });

  test('are in a snapshot as they were when it began', () => {
    const [table, restored] = [new LinkedWrites(2), new LinkedWrites(2)];
    for (const sender of ['c', 'b', 'a']) run(table, write(10, { sender }), sender);
    const [records, digest] = [table.records(), [...table.digest()]];
    run(table, write(20, { acknowledged: 10, since: 11 }), 'later');
    for (const { type, body } of records) restored.restore(readerOf(body), type);
    expect([...restored.digest()]).toEqual(digest);
    expect(restored.check(write(10), 10)).toBe('a');
  });
});
