import { once } from 'node:events';
import { connect, createServer, type AddressInfo } from 'node:net';
import fastify from 'fastify';
import { pino } from 'pino';
import { expect, onTestFinished, test } from 'vitest';
import {
  asNodeId,
  type Learner,
  type Member,
  type MemberAddress,
  type MembershipChange,
  type MembershipRejection,
} from '../../raft/types.ts';
import { Guard } from '../../transport/identity.ts';
import type { MembershipOutcome } from '../reports/membership-outcome.ts';
import { addAbilitiesRoute } from './abilities.ts';
import type { Driver } from '../engine/driver.ts';
import { REPLIED } from '../engine/outcome.ts';
import type { StateDigest } from '../engine/replica-check.ts';
import type { Lane, Request } from '../engine/request.ts';
import type { ClusterView } from '../engine/status-view.ts';
import type { NodeStatus, Upgrade } from '../reports/status.ts';
import { addErrorHandlers } from '../http/errors.ts';
import { announce, Joining } from './joining.ts';
import { addMembershipRoutes, STRICT } from './membership.ts';
import { requestNode, errorOf, type NodeResponse } from '../../transport/node-request.ts';

const member = (id: string): Member => ({
  id: asNodeId(id),
  url: `http://${id}:7380`,
  incarnation: '0123456789abcdef',
});

/** The part of a driver that the routes use, without a log. */
class FakeDriver {
  readonly id = asNodeId('n1');
  leading = true;
  leader: MemberAddress | null = null;
  outcome: MembershipOutcome | Promise<MembershipOutcome> = { ok: true };
  outcomeAfterRound: MembershipOutcome | null = null;
  transferred = true;
  successor: string | null = null;
  voters: readonly Member[] = [member('n1'), member('n2')];
  state: NodeStatus['state'] = 'member';
  diskLow = false;
  /** The addresses that this node uses instead of those in the log. */
  urls: Readonly<Record<string, string>> = {};
  /** Voters that do not respond. */
  down: readonly string[] = [];
  readonly store = { format: 5, bytes: 0 };
  readonly memberMemory = {
    isBelowOwn: () => false,
    shortage: (id: string, capacity = Infinity) =>
      capacity < this.store.bytes ? `${id} needs more memory` : null,
  };
  readonly view = { cluster: () => this.clusterView(), leaderMember: () => this.leader };
  readonly replicaCheck = { digest: async (): Promise<StateDigest> => ({ index: 7, digest: 'd' }) };
  upgrade: Upgrade | null = null;
  stuck: { entry: number } | null = null;
  readonly changes: MembershipChange[] = [];
  readonly transfers: (string | null)[] = [];

  async changeMembership(change: MembershipChange): Promise<MembershipOutcome> {
    this.changes.push(change);
    return this.outcome;
  }

  submit(_lane: Lane, request: Request): void {
    this.outcome = this.outcomeAfterRound ?? this.outcome;
    request.client.complete(request, REPLIED);
  }

  async finalizeUpgrade(): Promise<MembershipOutcome> {
    this.store.format = 5;
    this.upgrade = null;
    return this.outcome;
  }

  async transfer(to: string | null): Promise<boolean> {
    this.transfers.push(to);
    return this.transferred;
  }

  status(): Partial<NodeStatus> {
    const { id, state, diskLow } = this;
    return { id, state, diskLow, members: this.clusterView().members };
  }

  clusterView(): ClusterView {
    return {
      clusterId: 'c',
      node: this.id,
      leader: this.leading ? this.id : (this.leader?.id ?? null),
      term: 3,
      configuration: { voters: this.voters, outgoing: [], learners: [], removed: [] },
      changing: false,
      commitIndex: 7,
      members: this.voters.map(({ id, url }) => ({
        id,
        url: this.urls[id] ?? url,
        client: null,
        role: id === this.id ? 'leader' : 'follower',
        self: id === this.id,
        connected: !this.down.includes(id),
        problem: null,
        silentMs: null,
        match: null,
        lagMs: null,
      })),
      clusterVersion: this.store.format,
      upgrade: this.upgrade,
    };
  }
}

interface TestNode {
  readonly driver: FakeDriver;
  readonly url: string;
  ask(method: 'GET' | 'POST' | 'PATCH' | 'DELETE', path: string, body?: unknown): Promise<NodeResponse>;
}

async function start(
  secret: string | null = null,
  running = true,
  ownUrl = 'http://n1:7380',
): Promise<TestNode> {
  const app = fastify({ forceCloseConnections: true, ...STRICT });
  const driver = new FakeDriver();
  addErrorHandlers(app);
  addMembershipRoutes(app, {
    guard: new Guard(secret),
    driver: () => (running ? (driver as unknown as Driver) : null),
    waiting: () => 'founding: waiting for n2',
    url: () => ownUrl,
  });
  await app.listen({ host: '127.0.0.1', port: 0 });
  onTestFinished(() => app.close());
  const url = `http://127.0.0.1:${(app.server.address() as AddressInfo).port}`;
  const headers = new Guard(secret).headers();
  return {
    driver,
    url,
    ask: (method, path, body) => requestNode(url, { method, path, body, headers, timeoutMs: 5000 }),
  };
}

test('requesting the data digest requires the cluster secret', async () => {
  const node = await start('s3cret');
  expect(await node.ask('GET', '/v1/digest')).toEqual({ status: 200, body: { index: 7, digest: 'd' } });
  const unauthenticated = (authorization: string): Promise<Response> =>
    fetch(`${node.url}/v1/digest`, { headers: { authorization } });
  const { status, headers } = await unauthenticated('Bearer other');
  expect([status, headers.get('www-authenticate')]).toEqual([401, 'Bearer']);
  // The name of the scheme is not case-sensitive.
  for (const scheme of ['bearer', 'BEARER'])
    expect((await unauthenticated(`${scheme} s3cret`)).status).toBe(200);
  const bootstrap = await start(null, false);
  expect((await bootstrap.ask('GET', '/v1/digest')).status).toBe(503);
});

const NEW = { id: 'n4', url: 'http://n4:7380', incarnation: '00112233445566ff' };

/** Members at addresses where no node listens. */
const AWAY: readonly Member[] = ['n1', 'n2', 'n3'].map((id, at) => ({
  ...member(id),
  url: `http://127.0.0.1:${at + 2}`,
}));

test('each route submits its membership change to the leader and responds with the cluster view', async () => {
  const node = await start();
  node.driver.voters = AWAY;
  const learner: Learner = { ...NEW, id: asNodeId('n4'), promote: true, replaces: null };
  const asked: readonly (readonly ['POST' | 'PATCH' | 'DELETE', string, unknown, MembershipChange])[] = [
    ['POST', '/v1/cluster/members', NEW, { type: 'addLearner', learner }],
    [
      'POST',
      '/v1/cluster/members',
      { ...NEW, learner: true },
      { type: 'addLearner', learner: { ...learner, promote: false } },
    ],
    [
      'POST',
      '/v1/cluster/members',
      { ...NEW, replaces: 'n2' },
      { type: 'addLearner', learner: { ...learner, replaces: asNodeId('n2') } },
    ],
    [
      'PATCH',
      '/v1/cluster/members/n2',
      { url: 'http://127.0.0.1:1' },
      { type: 'setUrl', id: asNodeId('n2'), url: 'http://127.0.0.1:1' },
    ],
    ['DELETE', '/v1/cluster/members/n2', undefined, { type: 'remove', id: asNodeId('n2') }],
    ['POST', '/v1/cluster/members/n4/promote', {}, { type: 'promote', id: asNodeId('n4'), replaces: null }],
    [
      'POST',
      '/v1/cluster/members/n4/promote',
      { replaces: 'n2' },
      { type: 'promote', id: asNodeId('n4'), replaces: asNodeId('n2') },
    ],
  ];
  for (const [method, path, body, change] of asked) {
    const response = await node.ask(method, path, body);
    expect(response).toMatchObject({ status: 200, body: { clusterId: 'c', leader: 'n1' } });
    expect(node.driver.changes.at(-1)).toEqual(change);
  }
  expect(await node.ask('GET', '/v1/cluster')).toMatchObject({
    status: 200,
    body: { term: 3, changing: false },
  });
});

test.each([
  [{ logFormat: 3 }, 'n4 runs an older release'],
  [{ logFormat: 5, heapBytes: 100 * 2 ** 20 }, 'n4 needs more memory'],
  [{ logFormat: 5, heapBytes: 300 * 2 ** 20 }, null],
])("a node is added only if it can hold the cluster's data: %j", async (abilities, rejection) => {
  const app = fastify();
  addAbilitiesRoute(app, abilities);
  const url = await app.listen({ host: '127.0.0.1', port: 0 });
  onTestFinished(() => app.close());
  const node = await start();
  node.driver.voters = AWAY;
  node.driver.store.bytes = 300 * 2 ** 20;
  const response = await node.ask('POST', '/v1/cluster/members', { ...NEW, url });
  expect(response.status).toBe(rejection === null ? 200 : 422);
  if (rejection !== null) expect(errorOf(response).message).toContain(rejection);
  expect(node.driver.changes).toHaveLength(rejection === null ? 1 : 0);
});

test.each<[MembershipRejection, number]>([
  ['notLeader', 503],
  ['notReady', 503],
  ['pending', 409],
  ['unsafe', 409],
  ['invalid', 422],
  ['unknown', 504],
])("a change that is rejected as %s gets status %i and the rejection's message", async (reason, status) => {
  const node = await start();
  node.driver.outcome = { ok: false, reason, message: 'because' };
  const response = await node.ask('DELETE', '/v1/cluster/members/n2');
  expect(response).toEqual({ status, body: { error: { code: reason, message: 'because' } } });
});

test('a new leader retries a change after its first ReadIndex round', async () => {
  const node = await start();
  node.driver.outcome = { ok: false, reason: 'notReady', message: 'because' };
  node.driver.outcomeAfterRound = { ok: true };
  expect((await node.ask('DELETE', '/v1/cluster/members/n2')).status).toBe(200);
});

test.each<['POST' | 'PATCH', string, unknown]>([
  ['POST', '/v1/cluster/members', { ...NEW, id: 'n/4' }],
  ['POST', '/v1/cluster/members', { ...NEW, url: 'n4:7380' }],
  ['POST', '/v1/cluster/members', { ...NEW, url: 'http://n4/path' }],
  ['POST', '/v1/cluster/members', { ...NEW, incarnation: 'x' }],
  ['POST', '/v1/cluster/members', { id: 'n4', url: 'http://n4:1' }],
  ['PATCH', '/v1/cluster/members/n4', { url: 7 }],
  ['POST', '/v1/cluster/members', { ...NEW, learners: true }],
  ['POST', '/v1/cluster/members', { ...NEW, learner: 'true' }],
  ['POST', '/v1/cluster/members/n4/promote', { replace: 'n2' }],
  ['POST', '/v1/cluster/transfer', { too: 'n2' }],
])('%s %s with the invalid body %o is rejected with 400', async (method, path, body) => {
  const node = await start();
  const response = await node.ask(method, path, body);
  expect(response.status).toBe(400);
  expect(errorOf(response).code).toBe('invalid');
  expect(node.driver.changes).toEqual([]);
  expect(node.driver.transfers).toEqual([]);
});

test('the error for an unknown field names the field', async () => {
  const node = await start();
  const response = await node.ask('POST', '/v1/cluster/members/n4/promote', { replace: 'n2' });
  expect(errorOf(response).message).toBe('body has no field "replace"');
});

test('the error for a malformed field describes the expected format', async () => {
  const node = await start();
  const response = await node.ask('PATCH', '/v1/cluster/members/n2', { url: '127.0.0.1:7380' });
  expect(errorOf(response).message).toBe(
    'body/url must be an http:// or https:// URL without a path, for example http://10.0.0.1:7380',
  );
});

test('adding a node first corrects the stored address of each member that responds only at another address', async () => {
  const responding = async (id: string): Promise<string> => {
    const app = fastify();
    app.get('/v1/status', () => ({ id, clusterId: 'c' }));
    onTestFinished(() => app.close());
    return app.listen({ host: '127.0.0.1', port: 0 });
  };
  const urls = { n1: await responding('n1'), n2: await responding('n2'), n3: await responding('n3') };
  const node = await start(null, true, urls.n1);
  const unreachable = 'http://127.0.0.1:1';
  node.driver.voters = [
    { ...member('n1'), url: unreachable },
    { ...member('n2'), url: unreachable },
    { ...member('n3'), url: urls.n3 },
    { ...member('n4'), url: urls.n1 },
  ];
  // Addresses from --peers of the leader.
  node.driver.urls = { n2: urls.n2, n3: await responding('n3'), n4: unreachable };
  expect((await node.ask('POST', '/v1/cluster/members', { ...NEW, id: 'n5' })).status).toBe(200);
  expect(node.driver.changes).toMatchObject([
    { type: 'setUrl', id: 'n1', url: urls.n1 },
    { type: 'setUrl', id: 'n2', url: urls.n2 },
    { type: 'addLearner' },
  ]);
});

test('adding a node is rejected while a member has a wildcard address', async () => {
  const node = await start();
  node.driver.voters = [member('n1'), { ...member('n2'), url: 'http://0.0.0.0:7380' }];
  const response = await node.ask('POST', '/v1/cluster/members', NEW);
  expect(response.status).toBe(422);
  expect(errorOf(response).message).toContain('first kvorum cluster move n2 http://');
  expect(node.driver.changes).toEqual([]);
});

test('a member can be moved to an unreachable address only if the other voters form a majority', async () => {
  const node = await start();
  node.driver.voters = AWAY;
  const unreachable = 'http://127.0.0.1:1';
  const patch = (id: string, url: string): Promise<NodeResponse> =>
    node.ask('PATCH', `/v1/cluster/members/${id}`, { url });
  node.driver.down = ['n2'];
  expect((await patch('n2', unreachable)).status).toBe(200);
  for (const id of ['n1', 'n3']) {
    const refused = await patch(id, unreachable);
    expect(refused.status).toBe(409);
    expect(errorOf(refused)).toMatchObject({ code: 'unsafe' });
    expect(errorOf(refused).message).toContain(`${id} does not respond at ${unreachable}`);
  }
  // An unchanged address cannot cut off a node, and a sole voter needs no other node.
  expect((await patch('n3', AWAY[2]!.url)).status).toBe(200);
  node.driver.voters = [member('n1')];
  expect((await patch('n1', unreachable)).status).toBe(200);
  expect(node.driver.changes.map((change) => 'id' in change && change.id)).toEqual(['n2', 'n3', 'n1']);
});

/** Starts a node that reports this id and cluster, and returns its URL. */
async function responding(id: string, clusterId: string): Promise<string> {
  const app = fastify({ forceCloseConnections: true });
  app.get('/v1/status', () => ({ id, clusterId, version: '0.0.1' }));
  onTestFinished(() => app.close());
  return app.listen({ host: '127.0.0.1', port: 0 });
}

test('a member that responds at its current address cannot be moved to an unreachable one', async () => {
  const node = await start();
  const [agreed, reached] = [await responding('n2', 'c'), await responding('n3', 'c')];
  const unreachable = 'http://127.0.0.1:1';
  const patch = (id: string): Promise<NodeResponse> =>
    node.ask('PATCH', `/v1/cluster/members/${id}`, { url: unreachable });
  node.driver.voters = [AWAY[0]!, { ...AWAY[1]!, url: agreed }, AWAY[2]!];
  // The address from --peers of the leader.
  node.driver.urls = { n3: reached };
  for (const [id, url] of [
    ['n2', agreed],
    ['n3', reached],
  ] as const) {
    const refused = await patch(id);
    expect([refused.status, errorOf(refused).code]).toEqual([409, 'unsafe']);
    expect(errorOf(refused).message).toContain(
      `${id} responds at ${url}, and no node responds at ${unreachable};`,
    );
  }
  expect(node.driver.changes).toEqual([]);
});

test('moving a member is rejected if a different node responds at the new address', async () => {
  const node = await start();
  const patch = (url: string): Promise<NodeResponse> => node.ask('PATCH', '/v1/cluster/members/n2', { url });
  const other = await patch(await responding('n3', 'c'));
  expect([other.status, errorOf(other).message]).toEqual([422, expect.stringMatching(/^n3 responds at /)]);
  const foreign = await patch(await responding('n2', 'd'));
  expect(errorOf(foreign).message).toMatch(/^n2 of the cluster d responds at /);
  expect(node.driver.changes).toEqual([]);
  expect((await patch(await responding('n2', 'c'))).status).toBe(200);
});

test('a follower forwards a request to the leader with the secret, and relays the response', async () => {
  const [leader, follower] = [await start('open-sesame'), await start('open-sesame')];
  follower.driver.leading = false;
  follower.driver.leader = { id: asNodeId('n2'), url: leader.url };
  leader.driver.outcome = { ok: false, reason: 'unsafe', message: 'because' };
  expect(await follower.ask('POST', '/v1/cluster/members', NEW)).toEqual({
    status: 409,
    body: { error: { code: 'unsafe', message: 'because' } },
  });
  expect(leader.driver.changes).toHaveLength(1);
  expect(follower.driver.changes).toEqual([]);
  await follower.ask('POST', '/v1/cluster/transfer', { to: 'n2' });
  expect(leader.driver.transfers).toEqual(['n2']);
});

test('a transfer that names the leader deposes no other node', async () => {
  const [leader, follower] = [await start(), await start()];
  follower.driver.leading = false;
  follower.driver.leader = { id: asNodeId('n2'), url: leader.url };
  for (const node of [leader, follower])
    expect((await node.ask('POST', '/v1/cluster/transfer', { from: 'n3' })).status).toBe(409);
  expect(leader.driver.transfers).toEqual([]);
  await leader.ask('POST', '/v1/cluster/transfer', { from: 'n1' });
  await follower.ask('POST', '/v1/cluster/transfer', { from: 'n2' });
  expect(leader.driver.transfers).toEqual([null, null]);
});

test('two nodes that each consider the other the leader do not forward a request in a loop', async () => {
  const [one, other] = [await start(), await start()];
  one.driver.leading = other.driver.leading = false;
  one.driver.leader = { id: asNodeId('n2'), url: other.url };
  other.driver.leader = { id: asNodeId('n1'), url: one.url };
  const response = await one.ask('DELETE', '/v1/cluster/members/n2');
  expect(response.status).toBe(503);
  expect(errorOf(response).code).toBe('notLeader');
  // When the leader does not respond, the node returns its own view of the cluster.
  expect(await one.ask('GET', '/v1/cluster')).toMatchObject({ status: 200, body: { leader: 'n2' } });
});

test('a removed node rejects changes and lists the remaining members', async () => {
  const node = await start();
  node.driver.leading = false;
  node.driver.state = 'removed';
  const response = await node.ask('POST', '/v1/cluster/members', NEW);
  expect(response.status).toBe(503);
  expect(errorOf(response).message).toBe('n1 was removed from the cluster; ask n2 (http://n2:7380)');
});

test("two nodes that try to join through each other report the problem without nesting each other's error messages", async () => {
  const logger = pino({ level: 'silent' });
  const guard = new Guard(null);
  const joinings = new Map<string, Joining>();
  const listen = async (id: string): Promise<string> => {
    const app = fastify({ forceCloseConnections: true, ...STRICT });
    const waiting = (): string => joinings.get(id)?.rejection ?? 'starting';
    addMembershipRoutes(app, { guard, driver: () => null, waiting, url: () => id });
    onTestFinished(() => app.close());
    return app.listen({ host: '127.0.0.1', port: 0 });
  };
  const [one, other] = [await listen('n1'), await listen('n2')];
  for (const [id, url, via] of [
    ['n1', one, other],
    ['n2', other, one],
  ] as const) {
    const self = { ...member(id), url };
    const joining = new Joining({ self, via, learner: false, replaces: null, guard, logger });
    joinings.set(id, joining);
    void joining.run();
  }
  const words = `joining through ${other}: n2 is in no cluster yet: it joins one through ${one}. Ask a member`;
  await expect.poll(() => joinings.get('n1')?.waiting).toContain(words);
  // The message stays short, however often the nodes retry.
  await expect.poll(() => joinings.get('n2')?.waiting).toContain('n1 is in no cluster yet');
  expect(joinings.get('n1')?.waiting.match(/joining through/g)).toHaveLength(1);
});

test('forwarding fails with notLeader if the leader is unreachable, and with unknown if the connection drops', async () => {
  const node = await start();
  node.driver.leading = false;
  node.driver.leader = { id: asNodeId('n2'), url: 'http://127.0.0.1:1' };
  expect(errorOf(await node.ask('DELETE', '/v1/cluster/members/n2')).code).toBe('notLeader');

  const silent = fastify();
  silent.delete('/v1/cluster/members/n2', (request) => {
    request.raw.socket.destroy();
    return new Promise(() => undefined);
  });
  await silent.listen({ host: '127.0.0.1', port: 0 });
  onTestFinished(() => silent.close());
  const { port } = silent.server.address() as AddressInfo;
  node.driver.leader = { id: asNodeId('n2'), url: `http://127.0.0.1:${port}` };
  const response = await node.ask('DELETE', '/v1/cluster/members/n2');
  expect(response.status).toBe(504);
  expect(errorOf(response)).toMatchObject({
    code: 'unknown',
    message: expect.stringContaining('may or may not'),
  });
});

test('changes require the cluster secret, but reading the cluster view does not', async () => {
  const node = await start('open-sesame');
  for (const authorization of [undefined, 'Bearer open-sesam']) {
    const headers = authorization === undefined ? {} : { authorization };
    const ask = (method: 'GET' | 'DELETE', path: string): Promise<NodeResponse> =>
      requestNode(node.url, { method, path, headers, timeoutMs: 5000 });
    expect(errorOf(await ask('DELETE', '/v1/cluster/members/n2')).code).toBe('secret');
    expect((await ask('GET', '/v1/cluster')).status).toBe(200);
  }
  expect(node.driver.changes).toEqual([]);
});

test('a request whose target names another host is still forwarded only to the leader', async () => {
  const node = await start('open-sesame');
  const asked: string[] = [];
  const listen = async (name: string): Promise<string> => {
    const app = fastify();
    app.get('/v1/cluster', () => {
      asked.push(name);
      return {};
    });
    onTestFinished(() => app.close());
    return app.listen({ host: '127.0.0.1', port: 0 });
  };
  const [leader, unauthenticated] = [await listen('leader'), await listen('stranger')];
  node.driver.leading = false;
  node.driver.leader = { id: asNodeId('n2'), url: leader };
  const socket = connect(Number(new URL(node.url).port), '127.0.0.1');
  socket.resume().end(`GET ${unauthenticated}/v1/cluster HTTP/1.1\r\nHost: n1\r\nConnection: close\r\n\r\n`);
  await once(socket, 'close');
  expect(asked).toEqual(['leader']);
});

test('a leadership transfer fails for a non-voter, when no voter takes over, or during another transfer', async () => {
  const node = await start();
  node.driver.voters = ['n1', 'n2', 'n3'].map(member);
  expect((await node.ask('POST', '/v1/cluster/transfer', {})).status).toBe(200);
  expect((await node.ask('POST', '/v1/cluster/transfer', { to: 'n1' })).status).toBe(200);
  expect((await node.ask('POST', '/v1/cluster/transfer', { to: 'n9' })).status).toBe(422);
  node.driver.transferred = false;
  const failed = await node.ask('POST', '/v1/cluster/transfer', { to: 'n2' });
  expect(failed.status).toBe(409);
  expect(errorOf(failed).message).toContain('n2 did not take over');
  const any = await node.ask('POST', '/v1/cluster/transfer', {});
  expect(errorOf(any).message).toContain('no other voter took over');
  expect(node.driver.transfers).toEqual([null, 'n2', null]);
  node.driver.successor = 'n2';
  for (const to of ['n1', 'n3']) {
    const other = await node.ask('POST', '/v1/cluster/transfer', { to });
    expect([other.status, errorOf(other).code], to).toEqual([409, 'pending']);
  }
});

test("leadership is not transferred to a node with a full disk, unless the leader's disk is full too", async () => {
  const node = await start();
  const app = fastify();
  app.get('/v1/status', () => ({ id: 'n2', clusterId: 'c', diskLow: true }));
  onTestFinished(() => app.close());
  const url = await app.listen({ host: '127.0.0.1', port: 0 });
  node.driver.voters = [member('n1'), { ...member('n2'), url }];
  const refused = await node.ask('POST', '/v1/cluster/transfer', { to: 'n2' });
  expect([refused.status, errorOf(refused).message]).toEqual([
    409,
    expect.stringContaining('the disk of n2 is nearly full'),
  ]);
  expect(node.driver.transfers).toEqual([]);
  node.driver.diskLow = true;
  expect((await node.ask('POST', '/v1/cluster/transfer', { to: 'n2' })).status).toBe(200);
});

test('finalizing an upgrade requires all members to be upgraded, and is idempotent', async () => {
  const node = await start();
  const { driver } = node;
  driver.store.format = 3;
  driver.upgrade = { to: 5, waitsFor: [{ id: asNodeId('n2'), why: 'older release' }] };
  const early = await node.ask('POST', '/v1/cluster/finalize', {});
  expect([early.status, errorOf(early).code]).toEqual([409, 'unsafe']);
  expect(errorOf(early).message).toBe('the cluster has version 3; version 5 waits for n2 (older release)');
  driver.upgrade = { to: 5, waitsFor: [] };
  for (let time = 0; time < 2; time += 1) {
    const response = await node.ask('POST', '/v1/cluster/finalize', {});
    expect(response).toMatchObject({ status: 200, body: { clusterVersion: 5, upgrade: null } });
  }
  driver.upgrade = { to: 6, waitsFor: [] };
  driver.outcome = { ok: false, reason: 'unknown', message: 'who knows' };
  expect((await node.ask('POST', '/v1/cluster/finalize', {})).status).toBe(504);
});

test('a leader that cannot apply an entry rejects finalize, suggests the skip command and leaves the upgrade unfinalized', async () => {
  const node = await start();
  node.driver.upgrade = { to: 8, waitsFor: [] };
  node.driver.stuck = { entry: 57 };
  const response = await node.ask('POST', '/v1/cluster/finalize', {});
  expect(response.status).toBe(409);
  expect(errorOf(response).message).toContain('kvorum cluster skip 57');
  expect(node.driver.upgrade).not.toBeNull();
});

test('a request to a port that does not speak HTTP fails with a hint about the client port', async () => {
  const server = createServer((socket) => void socket.once('data', () => socket.destroy()));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void server.close());
  const { port } = server.address() as AddressInfo;
  const asked = requestNode(`http://127.0.0.1:${port}`, {
    method: 'GET',
    path: '/v1/status',
    timeoutMs: 5000,
  });
  await expect(asked).rejects.toThrow('not the client port');
});

test('a node that is not in a cluster yet responds with what it is waiting for', async () => {
  const node = await start(null, false);
  for (const response of [
    await node.ask('GET', '/v1/cluster'),
    await node.ask('DELETE', '/v1/cluster/members/n2'),
  ]) {
    expect(response).toEqual({
      status: 503,
      body: { error: { code: 'starting', message: 'founding: waiting for n2' } },
    });
  }
});

test('a newly added node announces its address until that is accepted or rejected, or the leader contacts it', async () => {
  const node = await start();
  node.driver.voters = ['n1', 'n2', 'n3'].map(member);
  const self = { ...member('n3'), url: 'http://127.0.0.1:1' };
  const logger = pino({ level: 'silent' });
  const telling = (hasContact = (): boolean => false): Promise<void> =>
    announce(self, node.url, { guard: new Guard(null), logger, hasContact });
  node.driver.outcome = { ok: false, reason: 'pending', message: 'another change is in progress' };
  const told = telling();
  await expect.poll(() => node.driver.changes.length).toBeGreaterThan(1);
  node.driver.outcome = { ok: true };
  await told;
  expect(node.driver.changes.at(-1)).toEqual({ type: 'setUrl', id: 'n3', url: self.url });
  // Another cluster does not know the node.
  node.driver.outcome = { ok: false, reason: 'invalid', message: 'n3 is no member' };
  await telling();
  const { length } = node.driver.changes;
  await telling(() => true);
  expect(node.driver.changes).toHaveLength(length);
});

test('a joining node retries after a temporary rejection and stops after a permanent one', async () => {
  const node = await start();
  const joining = (): Joining =>
    new Joining({
      self: { ...NEW, id: asNodeId('n4') },
      via: node.url,
      learner: false,
      replaces: asNodeId('n2'),
      guard: new Guard(null),
      logger: pino({ level: 'silent' }),
    });
  node.driver.outcome = { ok: false, reason: 'pending', message: 'another change is in progress' };
  const patient = joining();
  const joined = patient.run();
  await expect.poll(() => patient.waiting).toContain('another change is in progress');
  node.driver.outcome = { ok: true };
  expect(await joined).toEqual({ clusterId: 'c', configuration: null });
  expect(node.driver.changes.at(-1)).toEqual({
    type: 'addLearner',
    learner: { ...NEW, promote: true, replaces: 'n2' },
  });

  node.driver.outcome = { ok: false, reason: 'invalid', message: 'n4 was removed' };
  await expect(joining().run()).rejects.toThrow('rejected the request to add n4: n4 was removed');
});
