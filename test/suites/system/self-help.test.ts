/** `kvorum dev`, `doctor`, `cluster alarms`, and the removal of dead members, with real processes. */
import { existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import type { Finding } from '../../../src/server/health/finding.ts';
import { urlOf } from '../../support/nodes/cluster.ts';
import { voters } from '../../support/nodes/members.ts';
import { hasTool } from '../../support/tools.ts';
import { MAIN } from '../../support/build.ts';
import { freePort, isFree } from '../../support/ports.ts';
import { startKvorum, tryKvorum } from '../../support/processes.ts';
import { emptyCluster, startProcessCluster, stopAfterTest } from '../../support/resources.ts';
import { until } from '../../support/wait.ts';
import { TypedTerminal } from './terminal.ts';

test('kvorum dev prints example commands that work, restarts a killed node, and leaves no node running when it is killed', async () => {
  const { directory } = await emptyCluster().add('n1');
  const port = await freePort(3);
  const flags = ['dev', '--data-dir', directory, '--port', `${port}`];
  const dev = stopAfterTest(
    startKvorum(flags, { env: { KVORUM_PASSWORD: 'of-another-cluster' } }),
    'SIGTERM',
  );
  await dev.prints('Ctrl-C');
  const [set, get, status] = Array.from(dev.out.matchAll(/^ {2}kvorum ([^#\n]+)/gm), ([, words]) =>
    words!.trim().split(' '),
  );

  await until('the write', async () => (await tryKvorum(...set!)).code === 0);
  expect((await tryKvorum('doctor', ...status!.slice(1))).output).toMatch(/^ok .* share a machine/m);
  process.kill(Number(/kill -9 (\d+)/.exec(dev.out)![1]), 'SIGKILL');
  await until('another leader', () => /\d\d:\d\d:\d\d\.\d{3} n\d info {2}this node leads/.test(dev.out));
  await until('the read', async () => (await tryKvorum(...get!)).output.includes('hello'));
  expect((await tryKvorum(...flags)).output).toContain('is not free (EADDRINUSE)');
  await until('the restart', () => /was killed by SIGKILL.*starts as process.*is ready/s.test(dev.out));
  await until('the cluster to be healthy', async () => (await tryKvorum(...status!, '--check')).code === 0);

  dev.child.kill('SIGKILL');
  await until('the nodes to stop', async () =>
    (await Promise.all([0, 1, 2].map((at) => isFree(port + at)))).every(Boolean),
  );
  expect((await tryKvorum(...flags, '--nodes', '1')).output).toContain(
    `started with --nodes 3 --port ${port}`,
  );
  expect(await tryKvorum(...flags, '--', '--fsync', 'x')).toEqual({
    code: 1,
    output: expect.stringContaining('--fsync: "x" is not known'),
  });
});

test.runIf(hasTool('python3'))('the log is plain text on a terminal', async () => {
  const { directory } = await emptyCluster().add('n1');
  const terminal = new TypedTerminal(
    [process.execPath, MAIN, 'serve', '--port', '0', '--data-dir', directory],
    { env: process.env },
  );
  await terminal.shows('is ready');
  terminal.type('\x03');
  expect(await terminal.ended()).toBe(0);
  expect(terminal.screen).toMatch(/^\d{4}-\d\d-\d\d [\d:.]+ n1 info {2}stopped$/m);
});

test('a learner that never connected and a dead voter are removed; doctor and alarms report the remaining problems', async () => {
  const secret = ['--cluster-secret', 's'];
  const cluster = await startProcessCluster(4, [
    ...secret,
    '--remove-learners-after',
    '2s',
    '--remove-voters-after',
    '6s',
  ]);
  const [n1, , n3, n4] = cluster.nodes;
  const url = ['--url', urlOf(n1!)];
  await until(
    'no alarms',
    async () => (await tryKvorum('cluster', 'alarms', ...url)).output === 'no alarms\n',
  );

  const ghost = { id: 'ghost', url: urlOf(await cluster.add('ghost')), incarnation: '0'.repeat(16) };
  await until('the learner', async () => (await cluster.request(n1!, 'POST /v1/cluster/members', ghost)).ok);
  await cluster.kill(n4!);
  await voters(cluster, ['n1', 'n2', 'n3']);
  expect(cluster.nodes.map((node) => cluster.logOf(node)).join()).toContain('ghost was removed after');

  await cluster.kill(n3!);
  await until('the alarm', async () => {
    const { code, output } = await tryKvorum('cluster', 'alarms', ...url);
    return (
      code === 1 &&
      /^warning: member-silent \(n\d\)\n {2}n3 has not responded.*\n {2}What to do: start it/m.test(output)
    );
  });
  expect((await fetch(`${urlOf(n1!)}/v1/doctor`)).status).toBe(401);
  const { findings } = JSON.parse((await tryKvorum('doctor', '--json', ...url, ...secret)).output) as {
    findings: (Finding & { node: string })[];
  };
  const lines = findings.map(({ level, node, message }) => `${level} ${node} ${message}`).join('\n');
  for (const expected of [
    'n2 a sync takes',
    'n1 a round trip to n2',
    'warning n1 n3 does not respond',
    'warning n1 --password: there is none',
    `ok n1 clients are sent to 127.0.0.1:${n1!.port}`,
    'warning n3 not examined: ECONNREFUSED',
    'warning all n1, n2 share a machine',
    'warning all 0 of 3 voters may fail',
  ])
    expect(lines).toContain(expected);
  expect(readdirSync(n1!.directory).join()).not.toContain('doctor');
});

test('doctor checks a machine without a running node, and leaves no files behind', async () => {
  const { directory } = await emptyCluster().add('n1');
  expect((await tryKvorum('doctor', '--data-dir', join(directory, 'data'))).output).toContain('a sync takes');
  expect(existsSync(directory)).toBe(false);
  expect(await tryKvorum('doctor', '--data-dir', MAIN)).toEqual({
    code: 2,
    output: expect.stringContaining("can't be written"),
  });
  expect((await tryKvorum('doctor', '--dta-dir')).code).toBe(3);
});

test('doctor reports an enabled user without a password', async () => {
  const password = ['--password', 'a-long-enough-password'];
  const [node] = (await startProcessCluster(1, password)).nodes;
  const target = ['--url', urlOf(node!), ...password];
  const findingAfter = async (rules: string) => {
    await tryKvorum('repl', ...target, 'ACL', 'SETUSER', 'ann', ...rules.split(' '));
    const { findings } = JSON.parse((await tryKvorum('doctor', '--json', ...target)).output);
    return findings.find(({ topic }: Finding) => topic === 'users');
  };
  expect(await findingAfter('on nopass ~* +@all')).toMatchObject({
    level: 'warning',
    message: 'anyone can log in without a password as ann',
  });
  expect(await findingAfter('off')).toMatchObject({ level: 'ok' });
});
