/** arq enqueues a job under `WATCH` of a missing key, and drops it as a duplicate if the `EXEC` fails. */
import { join } from 'node:path';
import { expect } from 'vitest';
import { environmentOf } from '../../support/nodes/credentials.ts';
import { ioredisOf, RECONNECTING } from '../../support/resources.ts';
import { hasTool } from '../../support/tools.ts';
import { expectEach, testProgram } from './scenario.ts';
import { startService, submitterOf } from './services.ts';

/** The worker exits when it loses its connection, so it needs a supervisor. */
const SUPERVISE = 'while :; do "$0" "$@"; sleep 1; done';

testProgram('arq runs every job, beside unrelated deletions', hasTool('arq'), (server) => {
  const app = [join(import.meta.dirname, 'arq_app.py'), `${server.port}`];
  const options = { env: environmentOf(server) };
  const worker = startService('sh', ['-c', SUPERVISE, 'python3', ...app, 'work'], options);
  const producer = startService('python3', [...app, 'produce'], options);
  const enqueue = submitterOf(producer);
  const cache = ioredisOf(server, RECONNECTING);
  const churn = async (task: number): Promise<void> => {
    const keys = Array.from({ length: 500 }, (_, at) => `cache:${task}:${at}`);
    await cache.mset(keys.flatMap((key) => [key, '']));
    await cache.del(keys);
  };
  return {
    submit: (task) => Promise.all([enqueue(task), churn(task).catch(() => {})]),
    async verify(tasks) {
      expect(producer.err).not.toContain('Watched variable changed');
      await expectEach(tasks, () => worker.out);
    },
  };
});
