/** Laravel's queue. Before each job, a worker moves all due jobs with one script, which also returns them. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { LONG_HEARTBEAT, urlOf } from '../../support/nodes/cluster.ts';
import { environmentOf } from '../../support/nodes/credentials.ts';
import { type Program, startKvorum } from '../../support/processes.ts';
import { startInstalled } from '../../support/resources.ts';
import { type Address, lines, send } from '../../support/resp-client.ts';
import { present } from '../../support/tools.ts';
import { expectEach, testProgram } from './scenario.ts';
import { isOffline, startService, submitterOf } from './services.ts';

const IS_INSTALLED = present('php-illuminate-queue', existsSync('/usr/share/php/Illuminate/Queue'));
const DELAYED_AND_READY = lines('ZCARD queues:default:delayed', 'LLEN queues:default');

function laravel(server: Address, ...role: readonly string[]): Program {
  const args = [join(import.meta.dirname, 'laravel.php'), `${server.port}`, ...role];
  return startService('php', args, { env: environmentOf(server) });
}

testProgram('Laravel runs every delayed job', IS_INSTALLED, (server) => {
  const worker = laravel(server, 'work');
  return {
    submit: submitterOf(laravel(server, 'produce')),
    verify: (tasks) => expectEach(tasks, () => worker.out),
  };
});

describe.runIf(IS_INSTALLED && isOffline())('due jobs of 2 kB', () => {
  async function startWithBacklog(memory: string, jobs: number) {
    const cluster = await startInstalled([...LONG_HEARTBEAT, '--memory', memory]);
    const leader = await cluster.leader();
    expect(await laravel(leader, 'backlog', `${jobs}`).ended).toMatchObject({ code: 0, err: '' });
    expect(await send(leader, ...DELAYED_AND_READY)).toEqual([jobs, 0]);
    return cluster;
  }

  test.each(['leader', 'follower'] as const)('100,000 are moved at a %s with 4 GB', async (role) => {
    const cluster = await startWithBacklog('4gb', 100_000);
    const node = await cluster[role]();
    const worked = await laravel(node, 'work-once').ended;
    expect(worked).toEqual({ code: 0, out: expect.stringMatching(/^\d+\n$/), err: '' });
    expect(await send(node, ...DELAYED_AND_READY)).toEqual([0, 99_999]);
    await cluster.converged();
    cluster.checkNoExit();
  });

  test('30,000 stay delayed on nodes that are too small, whose log and doctor say why', async () => {
    const cluster = await startWithBacklog('384mb', 30_000);
    const node = await cluster.follower();
    const worked = await laravel(node, 'work-once').ended;
    expect(worked.out).toBe('');
    expect(await send(node, ...DELAYED_AND_READY)).toEqual([30_000, 0]);
    const doctor = await startKvorum(['doctor', '--url', urlOf(node)], { env: environmentOf(node) }).ended;
    const causeAndRemedy = /script needs more memory.* a larger --memory/;
    expect(cluster.logOf(node)).toMatch(causeAndRemedy);
    expect(doctor.out.replaceAll(/\s+/g, ' ')).toMatch(causeAndRemedy);
    cluster.checkNoExit();
  });
});
