import fastify from 'fastify';
import { expect, onTestFinished, test, vi } from 'vitest';
import { LimitLog } from '../activity/limit-log.ts';
import { type ErrorReply, ERRORS } from '../errors.ts';
import { fail } from '../json/http-failure.ts';
import type { UserRouteOptions } from './admission.ts';
import { reportLimits } from './limit-report.ts';

/** Sends a request for the key `secret` with a password, and replies to it with this error. */
async function reported({ code, message }: Pick<ErrorReply, 'code' | 'message'>) {
  const app = fastify();
  onTestFinished(() => app.close());
  const limits = new LimitLog({ monotonic: () => 0, after: () => () => {} }, { warn() {} });
  const userOfCredentials = vi.fn<() => { name: string }>(() => ({ name: 'alice' }));
  reportLimits(app, limits, { users: { userOfCredentials } } as unknown as UserRouteOptions);
  app.get('/v1/keys/:key', (_request, reply) => fail(reply, 503, code, message));
  await app.inject({ url: '/v1/keys/secret?field=secret', headers: { authorization: 'Bearer password' } });
  return { hits: limits.recent, passwordChecks: userOfCredentials.mock.calls.length };
}

test('a limit is reported with its route and user, but without the key', async () => {
  const { hits } = await reported(ERRORS.outOfMemory);
  expect(hits).toMatchObject([
    { cause: 'data_limit', source: { command: 'GET /v1/keys/:key', user: 'alice' } },
  ]);
  expect(JSON.stringify(hits)).not.toContain('secret');
});

test.each([
  ['login_queue', ERRORS.tooManyLogins],
  ['http_connections', { code: 'busy', message: 'all connections are in use' }],
])('the password of a request that is rejected for %s stays unchecked', async (cause, error) => {
  expect(await reported(error)).toMatchObject({ hits: [{ cause, source: { user: '' } }], passwordChecks: 0 });
});
