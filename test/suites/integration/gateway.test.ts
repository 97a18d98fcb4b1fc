/**
 * What a gateway's client sees when the link breaks at the worst moment. A relay between the gateway and one
 * node withholds bytes, and then cuts the link.
 */
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest';
import { FRAME, FrameWriter } from '../../../src/server/links/protocol.ts';
import type { TestServer } from '../../../src/test-server/index.ts';
import { registerLog } from '../../support/node-logs.ts';
import { GatewayProcess } from '../../support/nodes/gateway.ts';
import { tryKvorum } from '../../support/processes.ts';
import { call, encode, lines, replyEnd } from '../../support/resp-client.ts';
import { startServer } from '../../support/test-server.ts';
import { until } from '../../support/wait.ts';

class Relay {
  /** Which direction the current link withholds. */
  holds: 'nothing' | 'requests' | 'replies' = 'nothing';
  refuses = false;
  withheld = '';
  #pair: { gateway: Socket; node: Socket } | null = null;
  readonly server = createServer((gateway) => {
    gateway.on('error', () => {});
    if (this.refuses) return void gateway.destroy();
    const node = connect(server.port).on('error', () => {});
    const pair = (this.#pair = { gateway, node });
    const pass = (from: Socket, to: Socket, direction: string) =>
      from.setNoDelay().on('data', (bytes: Buffer) => {
        if (this.#pair === pair && this.holds === direction) this.withheld += bytes.toString('latin1');
        else to.write(bytes);
      });
    pass(gateway, node, 'requests').on('close', () => this.#pair === pair && node.destroy());
    pass(node, gateway, 'replies').on('close', () => gateway.destroy());
  });

  get port() {
    return (this.server.address() as AddressInfo).port;
  }

  /** Cuts only the gateway's side. Returns the node's side, and what it has not got. */
  cutGateway() {
    const [pair, late] = [this.#pair!, this.withheld];
    [this.#pair, this.holds, this.withheld] = [null, 'nothing', ''];
    pair.gateway.destroy();
    return { node: pair.node, late };
  }

  cut() {
    this.cutGateway().node.destroy();
  }
}

/** Reads replies and pushes alike, as bytes. */
class RawClient {
  readonly socket: Socket;
  readonly closed: Promise<unknown>;
  received = '';

  constructor(port = gateway.port) {
    this.socket = connect(port)
      .setEncoding('latin1')
      .on('error', () => {});
    this.socket.on('data', (text: string) => (this.received += text));
    this.closed = new Promise((resolve) => this.socket.on('close', resolve));
    clients.push(this);
  }

  write(...requests: string[]) {
    this.socket.write(
      lines(...requests)
        .map(encode)
        .join(''),
      'latin1',
    );
  }

  async read(count = 1) {
    const replies: string[] = [];
    while (replies.length < count) {
      const end = this.received === '' ? -1 : replyEnd(this.received, 0);
      if (end > 0) {
        replies.push(this.received.slice(0, end).replaceAll('\r\n', ' ').trim());
        this.received = this.received.slice(end);
      } else if (this.socket.closed) throw new Error(`closed after ${JSON.stringify(replies)}`);
      else await Promise.race([once(this.socket, 'data'), this.closed]);
    }
    return replies;
  }

  send(...requests: string[]) {
    this.write(...requests);
    return this.read(requests.length);
  }
}

let server: TestServer;
let gateway: GatewayProcess;
const relay = new Relay();
const clients: RawClient[] = [];
const direct = (line: string) => call<string>(server, ...line.split(' '));
const blocked = (count: number) =>
  until('blocked clients', async () => (await direct('INFO clients')).includes(`blocked_clients:${count}\r`));

/** Sends the requests, and breaks the link once the node's replies contain `marker`. */
async function loseReplies(client: RawClient, marker: string, ...requests: string[]) {
  relay.holds = 'replies';
  client.write(...requests);
  await until('the withheld replies', () => relay.withheld.includes(marker));
  relay.cut();
}

async function breakLink() {
  const before = await gateway.metric('interruptions_total');
  relay.cut();
  await until('the interruption', async () => (await gateway.metric('interruptions_total')) > before);
}

beforeAll(async () => {
  server = await startServer();
  registerLog('node', () => server.log);
  await once(relay.server.listen(0, '127.0.0.1'), 'listening');
  gateway = await GatewayProcess.start([relay], ['--max-buffers', '32mb']);
  registerLog('gateway', () => gateway.program.out + gateway.program.err);
});

afterEach(async () => {
  for (const { socket } of clients.splice(0)) socket.destroy();
  relay.refuses = false;
  await until('no clients', async () => (await gateway.metric('clients')) === 0);
  await until('a link', async () => (await gateway.get('/readyz')).ok);
  expect(await gateway.metric('buffer_bytes')).toBe(0);
  await server.reset();
});

afterAll(async () => {
  await gateway?.[Symbol.asyncDispose]();
  await server?.close();
  relay.server.close();
});

describe('after its reply was lost', () => {
  test('each write of a pipeline has run once, and gets its own reply', async () => {
    const client = new RawClient();
    await loseReplies(client, ':300\r\n', ...Array<string>(300).fill('INCR n'));
    expect(await client.read(300)).toEqual(Array.from({ length: 300 }, (_, at) => `:${at + 1}`));
    expect(await client.send('INCR n')).toEqual([':301']);
  });

  test('a read does not see a later write of its pipeline', async () => {
    const client = new RawClient();
    await loseReplies(client, ':77\r\n', 'GET a', 'SET a 1', 'GET a', 'INCRBY a 76');
    expect(await client.read(4)).toEqual(['$-1', '+OK', '$1 1', ':77']);
  });

  test('a write waits for the acknowledgement of a read that the log cannot hold', async () => {
    const client = new RawClient();
    await loseReplies(client, ':0\r\n', 'DBSIZE', 'SET a 1');
    expect(await client.read(2)).toEqual([':0', '+OK']);
  });

  test('a write waits for the acknowledgement of a read that has come earlier', async () => {
    const client = new RawClient();
    await client.send('SET a old');
    relay.holds = 'replies';
    client.write('GET a');
    await until('the reply', () => relay.withheld.includes('old'));
    const other = new RawClient();
    client.write('SET a new');
    await until('the write', async () => /name= .* cmd=set/.test(await direct('CLIENT LIST')));
    await loseReplies(other, ':1\r\n', 'INCR other');
    expect(await client.read(2)).toEqual(['$3 old', '+OK']);
  });

  test('a transaction and a script have run once', async () => {
    const client = new RawClient();
    const script = 'EVAL return(redis.call("incrby",KEYS[1],40)) 1 n';
    await loseReplies(client, ':42\r\n', 'MULTI', 'INCR n', 'GET n', 'INCR n', 'EXEC', script);
    expect((await client.read(6)).slice(4)).toEqual(['*3 :1 $1 1 :2', ':42']);
    expect(await direct('GET n')).toBe('42');
  });

  test('a message was published once, and its receivers are counted', async () => {
    const [client, subscriber] = [new RawClient(), new RawClient(server.port)];
    await subscriber.send('PSUBSCRIBE n*', 'SSUBSCRIBE other');
    await loseReplies(client, '*2', 'PUBLISH news 1', 'MULTI', 'PUBLISH other 2', 'SPUBLISH other 3', 'EXEC');
    expect(await client.read(5)).toEqual([':1', '+OK', '+QUEUED', '+QUEUED', '*2 :0 :1']);
    await direct('PUBLISH news 4');
    expect((await subscriber.read(3)).map((message) => message.at(-1))).toEqual(['1', '3', '4']);
  });

  test('a popped value of several megabytes arrives', async () => {
    const value = 'v'.repeat(5_000_000);
    const client = new RawClient();
    await client.send(`RPUSH jobs ${value} next`);
    await loseReplies(client, 'vvv', 'LPOP jobs');
    expect((await client.read())[0] === `$${value.length} ${value}`).toBe(true);
    expect(await direct('LRANGE jobs 0 -1')).toEqual(['next']);
  });

  test.each([
    ['finds it', true],
    ['has waited for it', false],
  ])('a blocking pop that %s gets its element', async (_, isThere) => {
    const client = new RawClient();
    if (isThere) await direct('RPUSH jobs first second');
    relay.holds = 'replies';
    client.write('BLPOP jobs 0');
    if (!isThere) await blocked(1).then(() => direct('RPUSH jobs first second'));
    await loseReplies(client, 'first');
    expect(await client.read()).toEqual(['*2 $4 jobs $5 first']);
    expect(await direct('LRANGE jobs 0 -1')).toEqual(['second']);
  });

  test('a watched transaction that has run does not fail', async () => {
    const client = new RawClient();
    await client.send('WATCH n', 'MULTI', 'INCRBY n 42');
    await loseReplies(client, ':42\r\n', 'EXEC');
    expect(await client.read()).toEqual(['*1 :42']);
  });

  test('a write that is now rejected is not reported as failed', async () => {
    await direct('ACL SETUSER writer on >secret ~* +@all');
    const client = new RawClient();
    await client.send('AUTH writer secret');
    relay.holds = 'replies';
    client.write('INCRBY n 42');
    await until('the reply', () => relay.withheld.includes(':42'));
    await direct('ACL SETUSER writer -incrby');
    relay.cut();
    expect((await client.read())[0]).toMatch(/^-UNKNOWN .*NOPERM/);
    expect((await client.send('INCRBY n 1'))[0]).toMatch(/^-NOPERM/);
  });

  test('a command that acts on a node is not repeated', async () => {
    const client = new RawClient();
    await loseReplies(client, ':0\r\n', 'CLIENT KILL ID 1');
    expect((await client.read())[0]).toMatch(/^-UNKNOWN .*not repeated/);
  });

  test('the reply survives a crash of the node, also in a snapshot', async () => {
    const client = new RawClient();
    relay.holds = 'replies';
    client.write('INCRBY n 42');
    await until('the reply', () => relay.withheld.includes(':42'));
    await direct('SAVE');
    await server.kill();
    relay.cut();
    await server.start();
    expect(await client.send('INCR n').then(async (first) => [...first, ...(await client.read())])).toEqual([
      ':42',
      ':43',
    ]);
  });
});

describe('an earlier attempt', () => {
  test('cannot run its write after the next attempt', async () => {
    const client = new RawClient();
    await client.send('PING');
    relay.holds = 'requests';
    client.write('INCR n');
    await until('the request', () => relay.withheld.includes('INCR'));
    const { node, late } = relay.cutGateway();
    expect([...(await client.read()), ...(await client.send('INCR n'))]).toEqual([':1', ':2']);
    await deliver(node, late);
    expect(await direct('GET n')).toBe('2');
  });

  test('cannot pop for a client that has stopped waiting', async () => {
    const client = new RawClient();
    await client.send('PING');
    relay.holds = 'requests';
    client.write('BLPOP jobs 0.01');
    await until('the request', () => relay.withheld.includes('BLPOP'));
    const { node, late } = relay.cutGateway();
    expect(await client.read()).toEqual(['*-1']);
    await direct('RPUSH jobs first');
    await deliver(node, late);
    expect(await direct('LRANGE jobs 0 -1')).toEqual(['first']);
  });

  async function deliver(node: Socket, late: string) {
    let replies = '';
    node.removeAllListeners('data').on('data', (bytes: Buffer) => (replies += bytes.toString('latin1')));
    node.write(late, 'latin1');
    await until('the reply to the late request', () => /UNKNOWN|:\d\r\n|first/.test(replies));
    node.destroy();
  }
});

describe('the state of a connection survives', () => {
  test('its user, protocol, database and names', async () => {
    await direct('ACL SETUSER app on >secret ~* +@all');
    const client = new RawClient();
    await client.send('HELLO 3 AUTH app secret SETNAME worker', 'SELECT 3', 'CLIENT SETINFO lib-name mine');
    await breakLink();
    const [info] = await client.send('CLIENT INFO');
    for (const field of [
      'user=app',
      'resp=3',
      'db=3',
      'name=worker',
      'lib-name=mine',
      `addr=127.0.0.1:${client.socket.localPort} `,
    ])
      expect(info).toContain(field);
  });

  test('but not a password that has been revoked', async () => {
    await direct('ACL SETUSER revoked on >secret ~* +@all');
    const client = new RawClient();
    await client.send('AUTH revoked secret');
    await direct('ACL SETUSER revoked resetpass >other');
    await loseReplies(client, 'PONG', 'PING');
    await client.closed;
    expect(client.received).toBe('');
  });

  test('an open transaction', async () => {
    const client = new RawClient();
    await client.send('MULTI', 'INCR n', 'SELECT 2');
    await breakLink();
    expect(await client.send('INCR n', 'EXEC', 'GET n')).toEqual(['+QUEUED', '*3 :1 +OK :1', '$1 1']);
  });

  test('a failed transaction', async () => {
    const client = new RawClient();
    await client.send('MULTI', 'INCR n', 'INCR');
    await breakLink();
    await client.send('PING');
    expect((await client.send('EXEC'))[0]).toMatch(/^-EXECABORT/);
  });

  test.each([
    ['changed', '*-1'],
    ['other', '*1 :1'],
  ])('its watches, after a write to the key "%s"', async (key, reply) => {
    const client = new RawClient();
    await client.send('WATCH forgotten', 'UNWATCH', 'WATCH first', 'WATCH changed');
    await direct(`MSET ${key} 1 forgotten 1`);
    await breakLink();
    expect((await client.send('MULTI', 'INCR n', 'EXEC'))[2]).toBe(reply);
  });

  test('CLIENT REPLY OFF', async () => {
    const client = new RawClient();
    client.write('PING', 'CLIENT REPLY OFF', 'INCR n');
    await until('the write', async () => (await direct('GET n')) === '1');
    await breakLink();
    client.write('INCR n', 'CLIENT REPLY ON', 'GET n');
    expect(await client.read(3)).toEqual(['+PONG', '+OK', '$1 2']);
  });

  test('the entry after which XREAD waits', async () => {
    const client = new RawClient();
    await direct('XADD events 1-1 a 1');
    client.write('XREAD BLOCK 0 STREAMS events $');
    await blocked(1);
    await new RawClient().send('PING');
    relay.refuses = true;
    await breakLink();
    await direct('XADD events 2-1 a 2');
    relay.refuses = false;
    expect((await client.read())[0]).toContain('2-1');
  });

  test('its subscriptions, with each message once and in order', async () => {
    const client = new RawClient();
    await client.send('SUBSCRIBE news', 'SUBSCRIBE left', 'PSUBSCRIBE n*', 'UNSUBSCRIBE left');
    await direct('PUBLISH news 1');
    const messages = await client.read(2);
    relay.holds = 'replies';
    await direct('PUBLISH news 2');
    relay.refuses = true;
    await breakLink();
    for (const line of ['PUBLISH left 0', 'PUBLISH news 3']) await direct(line);
    relay.refuses = false;
    messages.push(...(await client.read(4)));
    await direct('PUBLISH news 4');
    messages.push(...(await client.read(2)));
    expect(messages.map((message) => `${message.split(' ')[2]} ${message.at(-1)}`)).toEqual(
      [1, 2, 3, 4].flatMap((number) => [`message ${number}`, `pmessage ${number}`]),
    );
  });

  test('its tracking, and it is told to drop its cache', async () => {
    const client = new RawClient();
    await client.send('HELLO 3', 'CLIENT TRACKING ON', 'GET a');
    await breakLink();
    expect(await client.read()).toEqual(['>2 $10 invalidate _']);
    await client.send('GET b');
    await direct('SET b 1');
    expect(await client.read()).toEqual(['>2 $10 invalidate *1 $1 b']);
  });
});

describe('a client is closed', () => {
  test('if it subscribes, and its messages are no longer retained', async () => {
    const client = new RawClient();
    await client.send('SUBSCRIBE news');
    relay.refuses = true;
    await breakLink();
    for (let count = 0; count < 9; count++) await call(server, 'PUBLISH', 'news', 'm'.repeat(4_000_000));
    const before = await gateway.metric('closed_clients_total{reason="not_resumable"}');
    relay.refuses = false;
    await client.closed;
    expect(client.received).toBe('');
    expect(await gateway.metric('closed_clients_total{reason="not_resumable"}')).toBe(before + 1);
  });

  test('if it uses MONITOR', async () => {
    const client = new RawClient();
    await client.send('MONITOR');
    await breakLink();
    await client.closed;
    expect(await gateway.metric('closed_clients_total{reason="not_resumable"}')).toBeGreaterThan(0);
  });

  test('by CLIENT KILL, also while it is blocked', async () => {
    const client = new RawClient();
    const [id] = await client.send('CLIENT ID');
    client.write('BLPOP jobs 0');
    await blocked(1);
    expect(await direct(`CLIENT KILL ID ${id!.slice(1)}`)).toBe(1);
    await client.closed;
  });

  test('after its replies, if it has closed its side', async () => {
    const client = new RawClient();
    client.socket.end('INCR n\r\nGET n\r\n');
    await client.closed;
    expect(client.received).toBe(':1\r\n$1\r\n1\r\n');
  });

  test('with an error, if its request exceeds the buffers', async () => {
    const client = new RawClient();
    client.write('MULTI', ...Array<string>(5).fill(`SET a ${'v'.repeat(8_000_000)}`));
    await client.closed;
    expect(client.received).toContain('--max-buffers');
    expect(await direct('EXISTS a')).toBe(0);
  });

  test('with an error, if there is no leader in time', async () => {
    await using lonely = await GatewayProcess.listen([{ port: 1 }], ['--wait', '1s']);
    const client = new RawClient(lonely.port);
    expect((await client.send('PING'))[0]).toMatch(/^-UNKNOWN .*no leader for 1 s/);
    expect((await lonely.get('/readyz')).status).toBe(503);
    expect(lonely.program.out).toContain('cannot use 127.0.0.1:1');
  });

  test('after the replies to its running requests, when the gateway stops', async () => {
    await using stopping = await GatewayProcess.start([server]);
    const [worker, writer] = [new RawClient(stopping.port), new RawClient(stopping.port)];
    worker.write('BLPOP jobs 0');
    writer.write(...Array<string>(50_000).fill('INCR n'));
    await blocked(1);
    expect((await stopping.program.stop('SIGTERM')).code).toBe(0);
    await writer.closed;
    expect(writer.received.split('\r\n').length - 1).toBe(Number(await direct('GET n')));
  });
});

test('the write of a client that has gone is not sent again', async () => {
  const client = new RawClient();
  await client.send('PING');
  relay.holds = 'requests';
  client.write('SET late 1');
  await until('the request', () => relay.withheld.includes('late'));
  client.socket.resetAndDestroy();
  await until('no clients', async () => (await gateway.metric('clients')) === 0);
  relay.cut();
  expect(await new RawClient().send('INCR n', 'EXISTS late')).toEqual([':1', ':0']);
});

test('kvorum/testing has a gateway, whose client survives a restart', async () => {
  const client = new RawClient((await server.gateway()).port);
  await client.send('INCR n');
  await server.kill();
  client.write('INCR n');
  await server.start();
  expect(await client.read()).toEqual([':2']);
});

test('a client that does not read delays no other, and gets all replies later', async () => {
  await call(server, 'SET', 'long', 'v'.repeat(100_000));
  const slow = new RawClient();
  slow.socket.pause();
  slow.write(...Array<string>(1000).fill('GET long'));
  await until('unread replies', async () => (await gateway.metric('buffer_bytes')) > 500_000);
  await breakLink();
  expect(await new RawClient().send('INCR n')).toEqual([':1']);
  expect(await gateway.metric('buffer_bytes')).toBeLessThan(8_000_000);
  let bytes = 0;
  slow.socket
    .removeAllListeners('data')
    .on('data', (text: string) => (bytes += text.length))
    .resume();
  await until('all replies', () => bytes === 1000 * 100_011);
});

describe('a link without a login', () => {
  const opening = {
    slot: 0,
    since: 1,
    start: 0,
    replied: 0,
    resent: 0,
    waitedMs: 0,
    messages: '',
    host: '',
    port: 1,
  };

  async function openLink(changes: object, input: string) {
    const link = new RawClient(server.port);
    link.write('KVORUM.LINK 1 0123456789abcdef');
    await until('the status', () => link.received.includes('"term"'));
    const term = Number(/"term":(\d+)/.exec(link.received)![1]);
    const frames = new FrameWriter(queueMicrotask, (bytes) => link.socket.write(Buffer.from(bytes)));
    frames.addJson(FRAME.open, 1, { ...opening, term, ...changes });
    frames.addInput(1, 0, 0, input);
    return link;
  }

  async function expectRejected(changes: object, input: string) {
    const { socket, closed } = await openLink(changes, input);
    const warning = `invalid frame address=127.0.0.1:${socket.localPort}`;
    await closed;
    await until('the warning', () => server.log.includes(warning));
  }

  test.each([{ replied: -1 }, { start: 0.5 }, { since: 'now' }, { host: 'a b' }, { slot: null }])(
    'is closed after the opening %j',
    async (changes) => {
      await expectRejected(changes, 'INCR n\r\n');
      expect(await direct('EXISTS n')).toBe(0);
    },
  );

  test('is closed if it exceeds its credit', async () => {
    await expectRejected({}, `BLPOP jobs 0\r\n${'PING\r\n'.repeat(300_000)}`);
  });

  test('learns neither the addresses of the members nor the id of the cluster', async () => {
    await using guarded = await startServer({ args: ['--password', 'a-long-password-for-the-test'] });
    const status = await fetch(`${guarded.httpUrl}/v1/status`, {
      headers: { authorization: 'Bearer a-long-password-for-the-test' },
    });
    const { clusterId } = (await status.json()) as { clusterId: string };
    const link = new RawClient(guarded.port);
    link.write('KVORUM.LINK 1 0123456789abcdef');
    await until('the status', () => link.received.includes('}'));
    expect(link.received).toMatch(/"role":"leader".*"members":null/);
    expect(link.received).not.toContain(clusterId);
  });

  test('cannot write as a part of its state', async () => {
    await openLink({ start: -8 }, 'INCR n\r\n');
    await until('the warning', () => server.log.includes('it is invalid, or no longer permitted'));
    expect(await direct('EXISTS n')).toBe(0);
  });
});

test.each([
  ['the HTTP port', () => ['--url', server.httpUrl.replace('http://', '')], /not the client port/],
  ['TLS at a node without it', () => ['--url', `rediss://127.0.0.1:${server.port}`], /without TLS/],
  ['another gateway', () => ['--url', `127.0.0.1:${gateway.port}`], /not at another gateway/],
  ['a password', () => ['--url', `redis://:secret@127.0.0.1:${server.port}`], /^(?!.*secret).*has no login/],
  ['an open address', () => ['--url', server.url, '--host', '0.0.0.0'], /--listen-cert/],
  ['a port in use', () => ['--url', server.url, '--port', String(server.port)], /EADDRINUSE.*--port/],
])('a gateway does not start with %s', async (_, args, error) => {
  const { code, output } = await tryKvorum('gateway', ...args());
  expect([code, output]).toEqual([1, expect.stringMatching(error)]);
});
