/** A short run of the test of transactions. `npm run soak -- transactions` runs for as long as requested. */
import { expect, test } from 'vitest';
import { runSoak } from '../../soak/run.ts';
import { transactions } from '../../soak/transactions/run.ts';

test('transactions across shards stay strictly serializable while nodes are killed and slots migrate', async () => {
  const { counts } = await runSoak(transactions({ backups: 2, clients: 8 }), { minutes: 0.3 });
  expect(counts.get('transaction on lists: committed')).toBeGreaterThan(0);
  expect(counts.get('backup restored into one shard')).toBe(1);
  expect(counts.get('backup restored into three shards')).toBe(1);
  expect(counts.get('scheduled backups restored into three shards')).toBe(1);
}, 600_000);
