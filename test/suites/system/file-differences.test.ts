/** A node reports how its configuration file differs from what is in effect, and resolves that on request. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import type { DeclarationsResponse } from '../../../src/server/http/declarations-route.ts';
import type { NodeStatus } from '../../../src/server/reports/status.ts';
import { urlOf } from '../../support/nodes/cluster.ts';
import { folder, startProcessCluster } from '../../support/resources.ts';
import { call, lines, plain, send } from '../../support/resp-client.ts';

const SECRET = 'a-secret-of-the-nodes';

test('alarms follow the edits of a file, and the changes of the cluster', async () => {
  const path = join(folder(), 'kvorum.conf');
  writeFileSync(path, 'maxmemory-policy allkeys-lru\n');
  const node = await (await startProcessCluster(1, [path])).leader();
  const texts = async (): Promise<string[]> => {
    const { alarms } = (await (await fetch(`${urlOf(node)}/v1/status`)).json()) as NodeStatus;
    return alarms.map(({ name, message }) => `${name}: ${message}`);
  };
  await call(node, 'SET', 'a', '1');
  expect(await texts()).toEqual([]);

  writeFileSync(path, 'max-clients 321\n');
  await expect
    .poll(texts)
    .toEqual([
      'restart-needed: these settings have changed since the node started: max-clients',
      'file-differs: maxmemory-policy is "allkeys-lru" in the cluster, but not set in the file',
    ]);
  writeFileSync(path, '');
  await send(node, ...lines('CONFIG SET maxmemory-policy noeviction', 'ACL SETUSER shop'));
  await expect.poll(texts).toEqual(['file-differs: users differ (see the log)']);
  await call(node, 'ACL', 'DELUSER', 'shop');
  expect(await texts()).toEqual([]);
  for (const line of ['max-clents 1', 'max-clients many']) {
    writeFileSync(path, line);
    await expect.poll(texts).toEqual([expect.stringMatching(/^file-invalid: .*kvorum.conf:1/)]);
    writeFileSync(path, '');
    await expect.poll(texts).toEqual([]);
  }
});

test('an update keeps old passwords, and restores neither a revoked password nor permissions', async () => {
  const cluster = await startProcessCluster(1, ['--cluster-secret', SECRET, '--password', 'first']);
  const node = await cluster.leader();
  await send(
    node,
    ...lines('AUTH first', 'ACL SETUSER shop on >old', 'ACL SETUSER default <first >second -keys'),
  );
  const declared = { settings: [], users: [{ name: 'shop', rules: ['on', '>new'] }], password: 'first' };
  const post = (resolve: readonly string[], secret = SECRET): Promise<Response> =>
    fetch(`${urlOf(node)}/v1/cluster/declarations`, {
      method: 'POST',
      headers: { authorization: `Bearer ${secret}`, 'content-type': 'application/json' },
      body: JSON.stringify({ ...declared, resolve }),
    });
  const remainingAfter = async (resolved: DeclarationsResponse['differences']) =>
    ((await (await post(resolved.map(({ text }) => text))).json()) as DeclarationsResponse).differences;
  const logins = async (): Promise<string[]> => {
    const all = ['shop old', 'shop new', 'first', 'second'];
    const replies = await send(node, ...lines(...all.map((login) => `AUTH ${login}`)));
    return all.filter((_, at) => plain(replies[at]!) === 'OK');
  };

  expect((await post([], 'second')).status).toBe(401);
  const others = await remainingAfter((await remainingAfter([])).filter(({ change }) => change === 'update'));
  expect(others.map(({ change }) => change)).toEqual(['removal', 'password', 'removal', 'removal']);
  expect(await logins()).toEqual(['shop old', 'shop new', 'second']);
  expect(await remainingAfter(others)).toEqual([]);
  expect(await logins()).toEqual(['shop new', 'first']);

  await send(node, ...lines('AUTH first', 'ACL SETUSER shop off', 'SETRANGE a 1000 a'));
  Object.assign(declared, { settings: [{ name: 'maxmemory', value: '100' }] });
  expect((await remainingAfter([])).map(({ change }) => change)).toEqual(['removal', 'removal']);
  await expect.poll(() => cluster.logOf(node)).toMatch(/\(cluster secret\).*ACL SETUSER shop/);
});
