import { expect, test } from 'vitest';
import { Harness, restored, snapshotOf } from '../store/testing/harness.ts';
import { type Frozen, freezeRdb } from './frozen.ts';

function headerOf(frozen: Frozen): string {
  const chunks: Uint8Array[] = [];
  for (let chunk; (chunk = frozen.next()) !== null;) chunks.push(chunk);
  frozen.close();
  return Buffer.concat(chunks).toString('latin1', 0, 9);
}

test('a snapshot has the version of Redis 8.8 only while a stream has a disputed string', () => {
  const harness = new Harness();
  harness.run('XADD', 'stream', '1', 'field', 'x'.repeat(16_379));
  harness.run('XADD', 'stream', '2', 'field', 'x'.repeat(16_378));
  const before = freezeRdb(harness.store, true);
  const restarted = freezeRdb(restored(snapshotOf(harness.store)), true);
  harness.run('XDEL', 'stream', '2');
  const after = freezeRdb(harness.store, true);
  expect([before, restarted, after].map(headerOf)).toEqual(['REDIS0014', 'REDIS0014', 'REDIS0010']);
});
