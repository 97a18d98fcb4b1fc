/** The cluster from the files of `kvorum init`, on which the application soak and the libraries run. */
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { caughtUp, leaderAmong, others } from '../../support/faults/machines.ts';
import { Processes } from '../../support/faults/processes.ts';
import { run } from '../../support/processes.ts';
import { startInstalled } from '../../support/resources.ts';
import { call } from '../../support/resp-client.ts';
import { hasTool } from '../../support/tools.ts';

test.runIf(hasTool('haproxy'))('it serves TLS clients through HAProxy, and writes backups', async () => {
  const cluster = await startInstalled();
  await using haproxy = await cluster.startHaproxy();
  expect(await call(haproxy, 'SET', 'a', '1')).toBe('OK');
  for (const node of cluster.nodes) expect(await call(node, 'GET', 'a')).toBe('1');

  const credentials = { ...cluster.credentials, password: 'wrong' };
  await expect(call({ ...haproxy, credentials }, 'GET', 'a')).rejects.toThrow('WRONGPASS');
  const backups = () => cluster.nodes.flatMap((node) => readdirSync(cluster.backupsOf(node)));
  await expect.poll(() => backups().filter((name) => name !== 'kvorum-backups')).not.toEqual([]);
});

test('it replaces a leader that is cut off from the other nodes', async () => {
  const machines = await Processes.create({ size: 3, installed: true });
  onTestFinished(() => machines.dispose());
  await machines.bootstrap();
  const old = await leaderAmong(machines.all);
  await machines.cut(
    old,
    machines.all.filter((node) => node !== old),
  );
  expect(await call(await leaderAmong(others(machines, old)), 'SET', 'a', '1')).toBe('OK');

  for (const node of machines.all) await machines.heal(node);
  await caughtUp(machines.all);
  expect(await call(old, 'GET', 'a')).toBe('1');
  expect(await machines.kvorum(old, 'status')).toContain('leader');
});

test.runIf(hasTool('haproxy'))('its benchmark reports each kind of load', async () => {
  const program = join(import.meta.dirname, '../../../bench/installed/main.ts');
  const tiny = '--rounds 1 --seconds 0.05 --warm-up 0.05 --keys 1000 --match SET.c=50.P=1(,|$)';
  const printed = await run(process.execPath, [program, ...tiny.split(' ')]);
  for (const title of ['follower: SET c=50 P=1', '2000 per second', 'cold'])
    expect(printed).toMatch(new RegExp(`${title} +\\| kvorum +\\| \\d`));
});
