/** What metrics, INFO and alarms report about shards. */
import { expect, onTestFinished, test } from 'vitest';
import { call } from '../../../support/resp-client.ts';
import { scrape } from '../../../support/nodes/cluster.ts';
import { Sharded } from '../../../support/nodes/sharded.ts';

test('metrics cover migrations, cross-slot requests and an unreachable shard, and exclude keys still being migrated in', async () => {
  const sharded = await Sharded.start(2, 1, ['--heartbeat', '30']);
  onTestFinished(() => sharded.stop());
  const [main, s2] = [await sharded.leader('main'), await sharded.leader('s2')];
  // The slots of the tags a and c are 15495 and 7365.
  await call(main, 'SET', '{a}', 'moves');
  const fill = "for i = 1, 300 do redis.call('SET', '{c}' .. i, string.rep('x', 10000)) end";
  await call(main, 'EVAL', fill, '1', '{c}');
  const [done] = await sharded.move('15000-15999', 's2');
  await sharded.ask('POST', '/move', { slots: '7365', to: 's2', bytesPerSecond: 16_384 });
  await sharded.ask('POST', '/move', { slots: '0', to: 's2' });
  await expect.poll(async () => (await scrape(s2))['shard_move_copied_bytes']).toBeGreaterThan(10_000);
  await call(s2, 'MGET', '{a}', '{c}');
  expect(await scrape(s2)).toMatchObject({
    'shard_info{shard="s2"}': 1,
    shard_slots: 1000,
    shards: 2,
    keys: 1,
    'shard_moves{state="queued"}': 1,
    'shard_moves{state="running"}': 1,
    'shard_moves_ended_total{outcome="done"}': 1,
    shard_moved_bytes_total: done!.bytes,
    shard_handover_pause_seconds: done!.pauseMs! / 1000,
    cross_slot_requests_total: 1,
  });
  expect(await scrape(main)).toMatchObject({ keys: 300, 'shard_moves_ended_total{outcome="done"}': 0 });
  expect(await call(s2, 'INFO')).toMatch(/cross_slot_requests:1\r.*shard_name:s2\r.*db0:keys=1,/s);

  await sharded.ask('POST', '/cancel', {});
  await expect.poll(() => scrape(s2)).toMatchObject({ 'shard_moves_ended_total{outcome="cancelled"}': 2 });

  const alarm = 'alarm{alarm="shard-unreachable",level="error"}';
  const cluster = sharded.shards.get('s2')!;
  await cluster.kill(s2);
  await expect.poll(() => scrape(main)).toMatchObject({ shards_unreachable: 1, [alarm]: 1 });
  await cluster.launch(s2);
  await expect.poll(() => scrape(main)).toMatchObject({ shards_unreachable: 0, [alarm]: 0 });
  // The restarted node replays its migrations from the log, and must not count them again.
  await expect
    .poll(() => scrape(s2))
    .toMatchObject({ shard_slots: 1000, 'shard_moves_ended_total{outcome="done"}': 0 });
});
