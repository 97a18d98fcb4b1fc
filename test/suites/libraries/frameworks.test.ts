/** Frameworks that use several databases by default, as packaged by Debian. */
import { spawn } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import type { NodeProcess } from '../../support/nodes/cluster.ts';
import { hasPythonModule, present, PYTHON } from '../../support/tools.ts';
import { run } from '../../support/processes.ts';
import { environmentOf } from '../../support/nodes/credentials.ts';
import { suiteInstalled } from '../../support/resources.ts';
import { until } from '../../support/wait.ts';

const SIDEKIQ = '/usr/bin/sidekiq';
const here = (file: string): string => resolve(import.meta.dirname, file);

describe.each([1, 3])('%i nodes', (size) => {
  const cluster = suiteInstalled([], size);
  let node: NodeProcess;
  beforeAll(async () => {
    node = await (size === 1 ? cluster.leader() : cluster.follower());
  });

  const saw = async (program: string, file: string, ...args: string[]): Promise<unknown> =>
    JSON.parse(await run(program, [here(file), ...args, `${node.port}`], { env: environmentOf(node) }));

  test.skipIf(!present('php-illuminate-queue', existsSync('/usr/share/php/Illuminate/Queue')))(
    'Laravel keeps its jobs when its cache is cleared',
    async () => {
      expect(await saw('php', 'laravel.php')).toEqual({
        cache: [{ id: 1 }, 2, false, null],
        lock: [true, false, true],
        hits: [1, 2],
        cleared: [null, 'SendMail', 1],
      });
    },
  );

  test.runIf(hasPythonModule('django_redis'))(
    'django-redis stores cache entries, sessions and locks',
    async () => {
      expect(await saw(PYTHON, 'frameworks.py', 'django')).toEqual([1, [1], 2, false, true, 2, []]);
    },
  );

  test.runIf(hasPythonModule('celery'))('Celery stores its results in a separate database', async () => {
    expect(await saw(PYTHON, 'frameworks.py', 'celery')).toBe(10);
  });

  test.skipIf(!present('ruby-sidekiq', existsSync(SIDEKIQ)))('Sidekiq runs a job', async () => {
    const env = { ...environmentOf(node), KVORUM_TEST_PORT: `${node.port}` };
    const worker = spawn(SIDEKIQ, ['-r', here('queues.rb')], { env, stdio: 'ignore' });
    onTestFinished(() => void worker.kill('SIGKILL'));
    const file = `${node.logFile}.jobs`;
    await run('/usr/bin/ruby', [here('queues.rb'), `${node.port}`, file, 'job'], { env });
    const done = (): string => readFileSync(file, { encoding: 'utf8', flag: 'a+' });
    await until('the job', () => done() !== '');
    expect(done()).toBe('job\n');
  });
});
