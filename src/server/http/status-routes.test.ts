import fastify from 'fastify';
import { expect, test, vi } from 'vitest';
import { EMPTY_CONFIGURATION } from '../../raft/configuration.ts';
import { asNodeId, type Configuration } from '../../raft/types.ts';
import type { Alarm } from '../reports/status.ts';
import type { Driver } from '../engine/driver.ts';
import type { Bootstrap } from '../cluster/bootstrap.ts';
import { addRoutes, type Stage } from './status-routes.ts';
import { FakeEngine } from '../testing/engine.ts';

/** Returns the statuses of the three routes, and the body of `/health`. */
async function ask(stage: Stage): Promise<{ codes: number[]; health: unknown }> {
  const app = fastify();
  addRoutes(app, () => stage);
  const responses = await Promise.all(['/livez', '/readyz', '/health'].map((url) => app.inject({ url })));
  return { codes: responses.map(({ statusCode }) => statusCode), health: responses[2]?.json() };
}

function running(engine: FakeEngine, members: Partial<Configuration> = {}): Stage {
  const cluster = (): object => ({ configuration: { ...EMPTY_CONFIGURATION, ...members } });
  return {
    name: 'running',
    driver: Object.assign(engine, { id: 'n1', view: { cluster } }) as unknown as Driver,
  };
}

test('a new voter is ready only when the membership change is complete; the others stay ready', async () => {
  const self = { id: asNodeId('n1'), url: '', incarnation: '', replaces: null };
  const old = { ...self, id: asNodeId('n0') };
  const ready = async (members: Partial<Configuration>): Promise<unknown> =>
    (await ask(running(new FakeEngine(), members))).codes[1];
  expect(await ready({ learners: [{ ...self, promote: true }] })).toBe(503);
  expect(await ready({ voters: [self], outgoing: [old] })).toBe(503);
  expect(await ready({ voters: [self], outgoing: [self, old] })).toBe(200);
  expect(await ready({ learners: [{ ...self, promote: false }] })).toBe(200);
});

test('a node that waits for other members passes the liveness check but not the readiness check', async () => {
  const bootstrap = { waiting: 'founding: waiting for n2' } as Bootstrap;
  expect(await ask({ name: 'founding', bootstrap })).toEqual({
    codes: [200, 503, 503],
    health: { status: 'founding', message: 'founding: waiting for n2' },
  });
  const engine = new FakeEngine();
  engine.depose(null);
  expect(await ask(running(engine))).toMatchObject({
    codes: [200, 503, 503],
    health: { status: 'no leader', id: 'n1', leader: null },
  });
});

test('a node that has not caught up after its start is not ready', async () => {
  const engine = new FakeEngine();
  engine.caughtUp = false;
  expect((await ask(running(engine))).codes).toEqual([200, 503, 200]);
  engine.catchUp();
  expect(await ask(running(engine))).toEqual({
    codes: [200, 200, 200],
    health: { status: 'ok', id: 'n1', role: 'leader', leader: 'n1', alarms: [] },
  });
});

test('the check for the leader tells a follower from a node that is not ready', async () => {
  const [app, engine, onLeaderFound] = [fastify(), new FakeEngine(), vi.fn()];
  addRoutes(app, () => running(engine), undefined, onLeaderFound);
  const check = async (query = 'role=leader') => (await app.inject({ url: `/readyz?${query}` })).statusCode;
  expect([await check(), await check('role=leader&shard=other'), await check('role=master')]).toEqual([
    200, 503, 400,
  ]);
  engine.depose({ ...engine.leader!, id: asNodeId('n2') });
  expect([await check(), await check('')]).toEqual([404, 200]);
  engine.depose(null);
  expect(await check()).toBe(503);
  expect(onLeaderFound).toHaveBeenCalledOnce();
});

test('a node that falls behind or loads a snapshot is not ready', async () => {
  const [behind, loading] = [new FakeEngine(), new FakeEngine()];
  behind.freshness = 'behind';
  loading.store.emptyForRestore();
  for (const engine of [behind, loading]) expect((await ask(running(engine))).codes).toEqual([200, 503, 200]);
});

test('a node that rejects writes keeps serving reads, and reports the problem', async () => {
  const engine = new FakeEngine();
  const full: Alarm = {
    name: 'memory-full',
    level: 'error',
    member: null,
    message: 'full',
    remedy: 'delete',
  };
  engine.alarms = [full];
  expect(await ask(running(engine))).toMatchObject({
    codes: [200, 200, 200],
    health: { status: 'degraded', alarms: [full] },
  });
  engine.alarms = [{ ...full, level: 'warning' }];
  expect((await ask(running(engine))).health).toMatchObject({ status: 'ok', alarms: engine.alarms });
  engine.alarms = [{ ...full, name: 'removed' }];
  expect(await ask(running(engine))).toMatchObject({
    codes: [200, 503, 503],
    health: { message: 'full; delete' },
  });
});
