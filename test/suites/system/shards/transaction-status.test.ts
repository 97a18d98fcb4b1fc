/** What status, doctor, metrics and alarms report about transactions across shards. */
import { expect, onTestFinished, test } from 'vitest';
import type { ClusterSummary } from '../../../../src/server/shards/admin/status-types.ts';
import { type Exit, startKvorum } from '../../../support/processes.ts';
import { call } from '../../../support/resp-client.ts';
import { scrape, urlOf } from '../../../support/nodes/cluster.ts';
import { leaveTransactionOpen } from '../../../support/nodes/open-transaction.ts';
import { Sharded } from '../../../support/nodes/sharded.ts';

const ALARM = 'alarm{alarm="transaction-open",level="error"}';

test('a transaction is reported as open until its coordinator is back', async () => {
  const sharded = await Sharded.start(2, 1, ['--proxy']);
  onTestFinished(() => sharded.stop());
  const [main, s2] = [await sharded.leader('main'), await sharded.leader('s2')];
  const kvorum = (...args: string[]): Promise<Exit> => startKvorum([...args, '--url', urlOf(main)]).ended;
  const summary = async (): Promise<ClusterSummary> =>
    JSON.parse((await kvorum('status', '--json')).out) as ClusterSummary;
  await sharded.move('8192-16383', 's2');
  await leaveTransactionOpen(sharded, main, s2);

  await sharded.leader('main');
  const blocked = call(main, 'SET', 'b', 'blocked');
  await expect.poll(() => scrape(main)).toMatchObject({ slot_waiting_requests: 1 });
  expect(await blocked).toMatch(/^-TRYAGAIN/);
  await call(main, 'MSET', 'a', '1', 'c', '1');
  await expect.poll(() => scrape(main)).toMatchObject({ [ALARM]: 1 });
  const metrics = await scrape(main);
  expect(metrics).toMatchObject({
    transactions_open: 1,
    transaction_locked_slots: 1,
    slot_waiting_requests: 0,
    slot_waits_total: 1,
    slot_wait_timeouts_total: 1,
  });
  expect(metrics['transaction_oldest_seconds']).toBeGreaterThanOrEqual(6);
  expect(metrics['transactions_aborted_total{reason="unavailable"}']).toBeGreaterThan(0);

  const [status, doctor, json] = await Promise.all([
    kvorum('status', '--check'),
    kvorum('doctor'),
    summary(),
  ]);
  for (const { code, out } of [status, doctor]) {
    expect(out).toMatch(/\w{8} {2}open for \d+ s \(overdue\); coordinator s2; locks 3300 in main/);
    expect(out).toMatch(/a transaction has locked 1 slot for \d+ s, waiting for the coordinator shard s2/);
    expect(out).toContain('start a majority of the nodes of s2');
    expect(out).toContain('1 slot (3300) is unavailable: locked by');
    expect(code).toBe(2);
  }
  expect(status.out).toMatch(/^main +1 +0 +0 +[1-9]\d* +0 +0 +1 +1\ns2( +-){8}$/m);
  expect(doctor.out).toMatch(
    /1 open, 0 requests waiting; .*\(unavailable \d+\).* 1 wait, 1 timed out \(without s2\)/,
  );
  expect(json).toMatchObject({
    totals: { unavailableSlots: 8193, transactions: { open: 1 }, withoutTransactions: ['s2'] },
    transactions: [{ coordinator: 's2', shards: ['main'], slots: '3300', isOverdue: true }],
  });

  await sharded.shards.get('s2')!.launch(s2);
  await expect
    .poll(() => scrape(main))
    .toMatchObject({
      [ALARM]: 0,
      transactions_open: 0,
      transaction_oldest_seconds: 0,
      transactions_resolved_total: 1,
      shards_unreachable: 0,
    });
  expect(await call(main, 'MGET', 'a', 'b')).toEqual(['before', 'before']);
  expect(await call(main, 'MSET', 'a', '1', 'b', '1')).toBe('OK');
  await expect
    .poll(() => scrape(main))
    .toMatchObject({ transactions_committed_total: 1, transactions_open: 0 });
  expect(await summary()).toMatchObject({
    totals: {
      unavailableSlots: 0,
      transactions: { open: 0, committed: 1, resolved: 1 },
      withoutTransactions: [],
    },
    transactions: [],
  });
});
