/**
 * Job queues for Python and Ruby, as packaged by Debian. Workers continue when the leader is killed and when
 * their own node restarts.
 */
import { spawn, spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { present, PYTHON } from '../../support/tools.ts';
import { run } from '../../support/processes.ts';
import { environmentOf } from '../../support/nodes/credentials.ts';
import { folder, startInstalled } from '../../support/resources.ts';

const RUBY = '/usr/bin/ruby';
const [pythonProgram, rubyProgram] = ['queues.py', 'queues.rb'].map((file) =>
  resolve(import.meta.dirname, file),
) as [string, string];

/** RQ needs a redis-py that retries pipelines, which Debian's may not. `RQ_PYTHONPATH` names another. */
const RQ_ENV = { PYTHONPATH: process.env['RQ_PYTHONPATH'] };

function has(name: string, program: string, args: readonly string[], env: NodeJS.ProcessEnv = {}): boolean {
  return present(name, spawnSync(program, args, { env: { ...process.env, ...env } }).status === 0);
}

const queues = [
  {
    name: 'Celery',
    installed: has('python3-celery', PYTHON, ['-c', 'import celery, redis']),
    env: {},
    worker: [PYTHON, pythonProgram, 'celery'],
    adder: [PYTHON, pythonProgram, 'celery'],
  },
  {
    name: 'RQ',
    installed: has(
      'python3-rq with a redis-py newer than 5.0.1',
      PYTHON,
      ['-c', 'import rq, redis; assert redis.VERSION > (5, 0, 1)'],
      RQ_ENV,
    ),
    env: RQ_ENV,
    worker: [PYTHON, pythonProgram, 'rq'],
    adder: [PYTHON, pythonProgram, 'rq'],
  },
  {
    name: 'Sidekiq',
    installed: has('ruby-sidekiq', RUBY, ['-e', 'require "sidekiq"']),
    env: {},
    worker: ['/usr/bin/sidekiq', '-r', rubyProgram, '-c', '2'],
    adder: [RUBY, rubyProgram],
  },
] as const;

for (const { name, installed, env, worker, adder } of queues) {
  test.skipIf(!installed)(name, async () => {
    const file = join(folder(), 'done');
    const cluster = await startInstalled();
    const node = await cluster.follower();

    const [program, ...args] = worker;
    const child = spawn(program, name === 'Sidekiq' ? args : [...args, `${node.port}`], {
      env: { ...environmentOf(node), ...env, KVORUM_TEST_PORT: `${node.port}`, C_FORCE_ROOT: '1' },
      stdio: 'ignore',
    });
    onTestFinished(() => void child.kill('SIGKILL'));
    const done: string[] = [];
    const runJob = async (job: string): Promise<void> => {
      const [program, ...args] = adder;
      await run(program, [...args, `${node.port}`, file, job], { env: { ...environmentOf(node), ...env } });
      done.push(job);
      const lines = (): string[] => readFileSync(file, { encoding: 'utf8', flag: 'a+' }).split('\n');
      await expect.poll(lines, { timeout: 20_000 }).toEqual([...done, '']);
    };

    await runJob('first');
    const killed = await cluster.leader();
    await cluster.kill(killed);
    await runJob('without the leader');
    await cluster.launch(killed);
    await cluster.restart(node, 'SIGTERM');
    await cluster.leader();
    await runJob('after a restart');
    expect(child.exitCode).toBeNull();
  });
}
