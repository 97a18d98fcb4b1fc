/** Blocked clients of a forwarding node: they wait on that node, and the leader runs their commands. */
import { beforeEach, expect, test } from 'vitest';
import { FORMAT_MAX } from '../../store/entry-format.ts';
import { StateMachine } from '../../store/state-machine.ts';
import { RpcError } from '../../transport/rpc.ts';
import { BlockedClients, TIMED_OUT } from '../engine/blocking/blocked-clients.ts';
import { REPLIED } from '../engine/outcome.ts';
import { ownShard } from './target.ts';
import { groupOfOne, type Request } from '../engine/request.ts';
import { ERRORS, errorText } from '../errors.ts';
import { encodeOutcomes } from './codec.ts';
import { runForwarded } from './leader.ts';
import { Forwarder } from './follower.ts';
import { StoreEvents } from '../engine/store-events.ts';
import { ManualClock } from '../testing/clock.ts';
import { catalogue } from '../commands/table.ts';
import { FakeEngine, OTHER, SELF } from '../testing/engine.ts';
import { Users } from '../access/users.ts';
import { applyEntry, RecordingClient, requestOf } from '../testing/requests.ts';

interface Rpc {
  readonly body: Uint8Array;
  readonly respond: (body: Uint8Array) => void;
  readonly fail: (error: Error) => void;
}

let clock: ManualClock;
let leader: FakeEngine;
/** The state of the node that forwards. */
let store: StateMachine;
let blocked: BlockedClients;
const users = new Users(null, catalogue);
let forwarder: Forwarder;
let leading: boolean;
let own: Request[];
let rpcs: Rpc[];
/** Number of the leader's requests that the node has applied. */
let applied: number;

/** Forwards a command that may block, for a new client. */
function ask(line: string): RecordingClient {
  const client = new RecordingClient({ arrayLengths: false });
  const submit = (request: Request): void => forwarder.submit(groupOfOne(request));
  submit(client.blocking(line, blocked, submit));
  return client;
}

beforeEach(() => {
  clock = new ManualClock();
  leader = new FakeEngine(clock);
  store = new StateMachine();
  blocked = new BlockedClients({ store, clock, events: new StoreEvents(store) });
  leading = false;
  own = [];
  rpcs = [];
  applied = 0;
  forwarder = new Forwarder({
    target: ownShard(SELF.id, {
      get leading() {
        return leading;
      },
      successor: null,
      leaderAddress: () => OTHER,
      store: { format: FORMAT_MAX, appliedIndex: 7 } as StateMachine,
      submit: (_lane, request) => own.push(request),
    }),
    clock,
    ask: (_to, body) => new Promise((respond, fail) => rpcs.push({ body: Buffer.from(body), respond, fail })),
  });
});

/** Runs promises and the callbacks of `soon`. */
async function turn(): Promise<void> {
  for (let rounds = 0; rounds < 4; rounds += 1) {
    clock.turn();
    await new Promise((resolve) => setImmediate(resolve));
  }
}

/** Lets the leader respond to the RPC in flight. */
async function respond(): Promise<void> {
  const rpc = rpcs.shift()!;
  rpc.respond(await runForwarded(leader, rpc.body, users));
  await turn();
}

/** Applies the leader's writes on the node, each command as an entry. */
async function replicate(): Promise<void> {
  for (const { lane, request } of leader.taken.slice(applied)) {
    applied += 1;
    if (lane === 'read' || request.kind !== 'command') continue;
    applyEntry(store, leader.now(), request.args);
    blocked.applied();
  }
  await turn();
}

/** Runs a command of another client on the leader. */
async function atLeader(line: string): Promise<void> {
  leader.submit('log', requestOf(line));
  await turn();
}

/** Returns a blocked client. */
async function waiting(line: string): Promise<RecordingClient> {
  const client = ask(line);
  await turn();
  await respond();
  await replicate();
  expect([client.replies, client.completed]).toEqual([[], 0]);
  return client;
}

test('a client blocks on the follower it is connected to, which retries the command when the key changes', async () => {
  const client = await waiting('BLPOP k l 0');
  expect(rpcs).toEqual([]);
  expect(leader.blocked.size).toBe(0);
  await atLeader('RPUSH l v');
  expect(rpcs).toEqual([]);
  await replicate();
  await respond();
  expect(client.replies).toEqual(['l', 'v']);
  expect(client.completed).toBe(1);
  expect([blocked.size, forwarder.pendingBytes]).toEqual([0, 0]);
});

test('a stream reader gets the entries added after its request', async () => {
  await atLeader('XADD s 1-1 f old');
  await replicate();
  const client = await waiting('XREAD BLOCK 0 STREAMS s $');
  await atLeader('XADD s 1-2 f new');
  await replicate();
  await respond();
  expect(client.replies).toEqual(['s', '1-2', 'f', 'new']);
});

test('a change that this node applied before the client blocked is not missed', async () => {
  const client = ask('BLPOP k 0');
  await turn();
  const rpc = rpcs.shift()!;
  const outcome = await runForwarded(leader, rpc.body, users);
  await atLeader('RPUSH k v');
  await replicate();
  rpc.respond(outcome);
  await turn();
  await respond();
  expect(client.replies).toEqual(['k', 'v']);
});

test('a blocked client delays neither other clients of the node nor any RPC', async () => {
  const client = await waiting('BLPOP k 0');
  const other = ask('BLPOP l 0');
  await turn();
  await respond();
  expect(blocked.size).toBe(2);
  await atLeader('RPUSH k v');
  await atLeader('RPUSH l w');
  await replicate();
  while (rpcs.length > 0) await respond();
  expect([client.replies, other.replies]).toEqual([
    ['k', 'v'],
    ['l', 'w'],
  ]);
});

test('a client stays blocked if another client took the element before its retry', async () => {
  const client = await waiting('BLPOP k 0');
  await atLeader('RPUSH k v');
  await replicate();
  await atLeader('LPOP k');
  await respond();
  expect([client.replies, blocked.size]).toEqual([[], 1]);
  await atLeader('RPUSH k w');
  await replicate();
  await respond();
  expect(client.replies).toEqual(['k', 'w']);
});

test('a client stays blocked if the key has another type by the time of its retry', async () => {
  const client = await waiting('BLPOP k 0');
  await atLeader('RPUSH k v');
  await replicate();
  await atLeader('SET k text');
  await respond();
  expect([client.replies, blocked.size]).toEqual([[], 1]);
});

test('a client that times out while its retry is in flight gets the result of the retry', async () => {
  const [served, unlucky] = [await waiting('BLPOP k 1'), await waiting('BLPOP k 1')];
  await atLeader('RPUSH k v w');
  await replicate();
  served.waiter?.end(TIMED_OUT);
  unlucky.waiter?.end(TIMED_OUT);
  expect([served.replies, unlucky.replies]).toEqual([[], []]);
  await respond();
  expect(served.replies).toEqual(['k', 'v']);
  expect(unlucky.replies).toEqual(['k', 'w']);
});

test('no retry is sent for a client that times out before the RPC starts', async () => {
  const client = await waiting('BLPOP k 1');
  const other = ask('BLPOP x 0');
  await turn();
  await atLeader('RPUSH k v');
  await replicate();
  client.waiter?.end(TIMED_OUT);
  expect(client.replies).toEqual(['nil array']);
  await respond();
  expect(rpcs).toEqual([]);
  expect([other.replies, blocked.size, forwarder.pendingBytes]).toEqual([[], 1, 0]);
  expect(leader.store.peek('k')).toBeDefined();
});

test('a retry without a response has an unknown outcome, and one that never arrived is sent again', async () => {
  const [lucky, unlucky] = [await waiting('BLPOP k 0'), await waiting('BLPOP l 0')];
  await atLeader('RPUSH k v');
  await replicate();
  rpcs.shift()!.fail(new RpcError('connection refused', false));
  await turn();
  clock.pass(50);
  await turn();
  await respond();
  expect(lucky.replies).toEqual(['k', 'v']);
  await atLeader('RPUSH l v');
  await replicate();
  rpcs.shift()!.fail(new RpcError('other side closed', true));
  await turn();
  expect(unlucky.replies).toEqual(['-UNKNOWN']);
  expect(blocked.size).toBe(0);
});

test('a client unblocked during a retry gets its error once the retry fails, and is not retried', async () => {
  const client = await waiting('BLPOP k 0');
  await atLeader('RPUSH k v');
  await replicate();
  blocked.leadershipLost();
  expect(client.replies).toEqual([]);
  rpcs.shift()!.fail(new RpcError('connection refused', false));
  await turn();
  clock.pass(50);
  await turn();
  expect(rpcs).toEqual([]);
  expect(client.replies).toEqual([`-${errorText(ERRORS.unblocked).split(' ')[0]}`]);
  expect(forwarder.pendingBytes).toBe(0);
});

test('the retry goes to the local log when this node becomes the leader', async () => {
  const client = await waiting('BLPOP k 0');
  leading = true;
  await atLeader('RPUSH k v');
  await replicate();
  expect(own).toHaveLength(1);
  const [request] = own;
  expect(request?.kind === 'command' && request.waits?.starts()).toBe(true);
  request?.client.complete(request, REPLIED);
  expect(client.completed).toBe(1);
});

test('a "blocked" result for a request that cannot block is treated as a missing response', async () => {
  const client = new RecordingClient();
  forwarder.submit(groupOfOne(requestOf('RPUSH k v', client)));
  await turn();
  rpcs.shift()!.respond(encodeOutcomes([{ kind: 'blocked', wait: null, seen: [] }]));
  await turn();
  expect(client.replies).toEqual(['-UNKNOWN']);
  expect(client.completed).toBe(1);
});

test('a group reader whose retry finds another type gets an error', async () => {
  await atLeader('XGROUP CREATE s g $ MKSTREAM');
  const client = await waiting('XREADGROUP GROUP g c BLOCK 0 STREAMS s >');
  await atLeader('XADD s 1-1 f v');
  await replicate();
  await atLeader('SET s text');
  await respond();
  expect(client.replies).toEqual(['-WRONGTYPE']);
});
