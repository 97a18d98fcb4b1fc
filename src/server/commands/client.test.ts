/**
 * Tests the CLIENT subcommands that close, pause, unblock and mute connections. Errors match Redis 7.0.15.
 */
import { once } from 'node:events';
import { setImmediate as endOfTurn } from 'node:timers/promises';
import { beforeEach, describe, expect, test } from 'vitest';
import { sha1 } from '../../store/scripts/sha1.ts';
import type { ClientPort } from '../clients/client-port.ts';
import { FakeEngine, OTHER } from '../testing/engine.ts';
import { connectTo, openPort } from '../testing/port.ts';
import type { RawClient } from '../testing/socket.ts';
import { until } from '../testing/until.ts';
import { applyEntry } from '../testing/requests.ts';

let engine: FakeEngine;
let port: ClientPort;
let one: RawClient;
let two: RawClient;

beforeEach(async () => {
  engine = new FakeEngine();
  port = await openPort(engine, { maxRequestBytes: 1024 * 1024 });
  one = await connectTo(port);
  await one.exchange(['CLIENT ID', ':1']);
  two = await connectTo(port);
  await two.exchange(['CLIENT ID', ':2']);
});

/** Resolves once this many clients are blocked. */
async function waiting(count: number): Promise<void> {
  await until(() => engine.blocked.size === count);
}

/** Resolves once the port has read everything that both clients have sent. */
async function arrived(): Promise<void> {
  await until(() => port.statistics.inputBytes >= one.sent + two.sent);
}

/** Returns the flags of a connection, as the second one sees them. */
async function flagsOf(id: number): Promise<string> {
  two.request(`CLIENT LIST ID ${id}`);
  return / flags=(\w+) /.exec(await two.bulk())?.[1] ?? '';
}

/** Returns the flags of the second connection, as the first one sees them. */
async function flags(): Promise<string> {
  one.request('CLIENT LIST ID 2');
  return / flags=(\w+) /.exec(await one.bulk())?.[1] ?? '';
}

test('a client that has seen its connection end is neither listed nor killed', async () => {
  two.socket.allowHalfOpen = true;
  two.request('QUIT');
  await once(two.socket, 'end');
  one.request('CLIENT LIST ID 2', 'CLIENT KILL ID 2', `CLIENT KILL 127.0.0.1:${two.socket.localPort}`);
  await one.expect('$0\r\n', ':0', '-ERR No such client');
});

describe('UNBLOCK', () => {
  test('unblocks a client as if it had timed out, or with an error', async () => {
    two.request('BLPOP k 0', 'BLPOP k 0', 'PING');
    await waiting(1);
    expect(await flags()).toBe('b');
    await one.exchange(['CLIENT UNBLOCK 2', ':1']);
    await two.expect('*-1');
    await waiting(1);
    await one.exchange(['CLIENT UNBLOCK 2 error', ':1']);
    await two.expect('-UNBLOCKED client unblocked via CLIENT UNBLOCK', '+PONG');
    one.request('CLIENT UNBLOCK 2 TIMEOUT', 'CLIENT UNBLOCK 99', 'CLIENT UNBLOCK -1');
    await one.expect(':0', ':0', ':0');
  });

  test('unblocks a client that is about to block', async () => {
    engine.holding = true;
    two.request('BLPOP k 0', 'BLPOP k 0');
    await engine.whenOpen(1);
    expect(await flags()).toBe('b');
    one.request('INFO clients', 'CLIENT UNBLOCK 2');
    expect(await one.bulk()).toContain('blocked_clients:1');
    engine.settle();
    await one.expect(':1');
    await two.expect('*-1');
    await engine.whenOpen(1);
    one.request('CLIENT UNBLOCK 2 ERROR');
    await arrived();
    applyEntry(engine.store, 1000, 'RPUSH k v');
    engine.lastProposedIndex += 1;
    // The key has an element by now, so the client gets that element, and was not unblocked.
    engine.settle();
    await one.expect(':0');
    await two.expect('*2\r\n$1\r\nk\r\n$1\r\nv');
    engine.holding = false;
  });

  test.for(['BLMOVE k to LEFT LEFT 0', 'BZMPOP 0 1 k MIN COUNT 2', 'BLMPOP 0 1 k LEFT'])(
    'lists a client as blocked in %s only when no later client can overtake it',
    async (command) => {
      engine.holding = true;
      two.request(command);
      await engine.whenOpen(1);
      expect(await flags()).toBe('N');
      engine.settle();
      expect(await flags()).toBe('b');
    },
  );

  test('unblocks a client whose blocking command is read later in the same event-loop turn', async () => {
    await one.exchange(['PING', '+PONG']);
    one.request('CLIENT UNBLOCK 2', 'PING');
    two.request('BLPOP k 0');
    await one.expect(':1', '+PONG');
    await two.expect('*-1');
  });

  test('replies 0 if a command that is read later in the same turn finds an element', async () => {
    await one.exchange(['RPUSH k v', ':1']);
    engine.holding = true;
    one.request('CLIENT UNBLOCK 2');
    two.request('BLPOP k 0');
    await engine.whenOpen(1);
    await endOfTurn();
    engine.settle();
    await one.expect(':0');
    await two.expect('*2\r\n$1\r\nk\r\n$1\r\nv');
    engine.holding = false;
  });

  test('replies in order inside a transaction', async () => {
    one.request('MULTI', 'CLIENT UNBLOCK 2', 'PING', 'EXEC');
    await one.expect('+OK', '+QUEUED', '+QUEUED', '*2\r\n:0\r\n+PONG');
  });

  test('also unblocks WAIT', async () => {
    two.request('SET a 1', 'WAIT 3 0', 'WAIT 3 0');
    await two.expect('+OK');
    while ((await flags()) !== 'b');
    await one.exchange(['CLIENT UNBLOCK 2', ':1']);
    await two.expect(':0');
    while ((await flags()) !== 'b');
    await one.exchange(['CLIENT UNBLOCK 2 ERROR', ':1']);
    await two.expect('-UNBLOCKED client unblocked via CLIENT UNBLOCK');
  });

  test('rejects invalid arguments', async () => {
    one.request('CLIENT UNBLOCK', 'CLIENT UNBLOCK x', 'CLIENT UNBLOCK x y', 'CLIENT UNBLOCK 1 ERROR z');
    await one.expect(
      "-ERR wrong number of arguments for 'client|unblock' command",
      '-ERR value is not an integer or out of range',
      '-ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR',
      "-ERR unknown subcommand or wrong number of arguments for 'UNBLOCK'. Try CLIENT HELP.",
    );
  });
});

describe('KILL', () => {
  test('closes a connection by address, in the old syntax', async () => {
    const { address: host, port: own } = two.socket.address() as { address: string; port: number };
    one.request('CLIENT KILL 1.2.3.4:5', `CLIENT KILL ${host}:${own}`);
    await one.expect('-ERR No such client', '+OK');
    expect(await two.closed()).toBe('');
  });

  test('of the caller sends the reply first, and runs no later request', async () => {
    one.request('CLIENT KILL ID 1', 'CLIENT KILL ID 1 SKIPME no', 'SET a 1');
    await one.expect(':0', ':1');
    expect(await one.closed()).toBe('');
    expect(engine.store.size).toBe(0);
  });

  test.each([
    ['ID 2', 1],
    ['ID 1', 0],
    ['ID 99', 0],
    ['TYPE normal', 1],
    ['TYPE pubsub', 0],
    ['TYPE replica', 0],
    ['USER default', 1],
    ['ADDR 1.2.3.4:5', 0],
    ['LADDR 1.2.3.4:5', 0],
    ['SKIPME yes', 1],
    ['ID 2 TYPE normal USER default', 1],
    ['ID 2 TYPE pubsub', 0],
  ])('with the filters %s closes %i connections', async (filters, count) => {
    await one.exchange([`CLIENT KILL ${filters}`, `:${count}`]);
    if (count === 1) expect(await two.closed()).toBe('');
    else expect(await flags()).toBe('N');
  });

  test('of a blocked client does not consume the element that it waited for', async () => {
    two.request('BLPOP k 0');
    await waiting(1);
    await one.exchange(['CLIENT KILL ID 2', ':1']);
    await two.closed();
    await waiting(0);
    await one.exchange(['RPUSH k v', ':1'], ['LLEN k', ':1']);
  });

  test('rejects invalid arguments', async () => {
    await one.exchange(
      ['CLIENT KILL', "-ERR wrong number of arguments for 'client|kill' command"],
      ['CLIENT KILL ID', '-ERR No such client'],
      ['CLIENT KILL ID 0', '-ERR client-id should be greater than 0'],
      ['CLIENT KILL ID x', '-ERR client-id should be greater than 0'],
      ['CLIENT KILL ID 1 TYPE', '-ERR syntax error'],
      ['CLIENT KILL TYPE x', "-ERR Unknown client type 'x'"],
      ['CLIENT KILL USER nobody', "-ERR No such user 'nobody'"],
      ['CLIENT KILL SKIPME x', '-ERR syntax error'],
      ['CLIENT KILL x y', '-ERR syntax error'],
    );
  });
});

describe('PAUSE', () => {
  test('delays writes, and the requests after them, until the pause ends', async () => {
    await one.exchange(['CLIENT PAUSE 100000 WRITE', '+OK']);
    two.request('GET a', 'PING', 'SET a 1', 'GET a');
    await two.expect('$-1', '+PONG');
    expect(await flags()).toBe('b');
    await one.exchange(['GET a', '$-1'], ['CLIENT UNBLOCK 2', ':0']);
    await one.exchange(['CLIENT UNPAUSE', '+OK']);
    await two.expect('+OK', '$1\r\n1');
    expect(await flags()).toBe('N');
  });

  test('drops the request of a client that has disconnected', async () => {
    await one.exchange(['RPUSH jobs a', ':1'], ['CLIENT PAUSE 100000 WRITE', '+OK']);
    two.request('BLPOP jobs 0');
    two.socket.end();
    await expect.poll(() => port.connections.size).toBe(1);
    await one.exchange(['CLIENT UNPAUSE', '+OK'], ['LLEN jobs', ':1']);
  });

  test('delays the writes of a transaction, and EXEC if it contains writes', async () => {
    await two.exchange(['MULTI', '+OK'], ['SET a 1', '+QUEUED']);
    one.request('CLIENT PAUSE 100000 WRITE', 'MULTI', 'GET a', 'EXEC');
    await one.expect('+OK', '+OK', '+QUEUED', '*1\r\n$-1');
    two.request('EXEC');
    await arrived();
    expect(await flags()).toBe('xb');
    await one.exchange(['CLIENT UNPAUSE', '+OK']);
    await two.expect('*1\r\n+OK');
  });

  test('WRITE runs scripts and functions with the flag no-writes, and delays the others', async () => {
    const script = String.raw`"#!lua flags=no-writes\nreturn 1"`;
    const registration = "{function_name='f', callback=function() return 1 end, flags={'no-writes'}}";
    one.send(`FUNCTION LOAD "#!lua name=l\\nredis.register_function${registration}"\r\n`);
    one.request('CLIENT PAUSE 100000 WRITE');
    await one.expect('$1', 'l', '+OK');
    two.send(`EVAL ${script} 0\r\n`);
    await two.expect(':1');
    two.request(`EVALSHA ${sha1('#!lua flags=no-writes\nreturn 1')} 0`, 'MULTI', 'FCALL f 0', 'EXEC');
    await two.expect(':1', '+OK', '+QUEUED', '*1', ':1');
    two.request('EVAL return 0');
    await expect.poll(flags).toBe('b');
  });

  test('ALL ends when its timeout expires', async () => {
    one.request('CLIENT PAUSE 50', 'PING');
    two.request('PING');
    await one.expect('+OK', '+PONG');
    await two.expect('+PONG');
  });

  test('overlapping pauses use the stricter mode and the later end time', async () => {
    await one.exchange(['CLIENT PAUSE 100000 WRITE', '+OK'], ['CLIENT PAUSE 1 ALL', '+OK']);
    two.request('PING');
    await new Promise((resolve) => setTimeout(resolve, 30));
    expect(port.paused).toBe('all');
    port.unpause();
    await two.expect('+PONG');
  });

  test('does not delay requests that this node would not run', async () => {
    await one.exchange(['CLIENT PAUSE 100000 WRITE', '+OK']);
    engine.depose(OTHER);
    await one.exchange(['SET foo 1', '-MOVED 12182 127.0.0.1:7002']);
  });

  test('does not delay shutdown', async () => {
    one.request('CLIENT PAUSE 100000 ALL', 'SET a 1');
    await one.expect('+OK');
    await arrived();
    await port.close();
    expect(await one.closed()).toBe('');
    expect(engine.store.size).toBe(0);
  });

  test('rejects invalid arguments', async () => {
    await one.exchange(
      ['CLIENT PAUSE', "-ERR wrong number of arguments for 'client|pause' command"],
      ['CLIENT PAUSE x', '-ERR timeout is not an integer or out of range'],
      ['CLIENT PAUSE x y', '-ERR CLIENT PAUSE mode must be WRITE or ALL'],
      ['CLIENT PAUSE -1', '-ERR timeout is negative'],
      [
        'CLIENT PAUSE 1 WRITE x',
        "-ERR unknown subcommand or wrong number of arguments for 'PAUSE'. Try CLIENT HELP.",
      ],
      ['CLIENT UNPAUSE x', "-ERR wrong number of arguments for 'client|unpause' command"],
    );
  });
});

describe('REPLY', () => {
  test('SKIP suppresses the reply to the next request, even if that reply is asynchronous', async () => {
    for (const skipped of [
      'PING',
      'SET a 1',
      'GET a',
      'NOPE',
      'CLIENT ID',
      'EXEC',
      'RESET',
      'WAIT 1 10',
      'BLPOP k 0.01',
    ]) {
      one.request('SET b 1', 'CLIENT REPLY SKIP', skipped, 'ECHO next', 'GET b');
      await one.expect('+OK', '$4\r\nnext', '$1\r\n1');
    }
  });

  test('SKIP keeps replies in order after a pending request, and can be followed by another CLIENT REPLY', async () => {
    one.request('GET a', 'CLIENT REPLY SKIP', 'CLIENT REPLY ON', 'PING');
    one.request('GET a', 'CLIENT REPLY SKIP', 'CLIENT REPLY SKIP', 'PING', 'GET a');
    one.request('GET a', 'CLIENT REPLY SKIP', 'CLIENT REPLY OFF', 'PING', 'CLIENT REPLY ON', 'PING');
    await one.expect('$-1', '+OK', '+PONG', '$-1', '$-1', '$-1', '+OK', '+PONG');
  });

  test('SKIP before a transaction suppresses only the reply to MULTI', async () => {
    one.request('CLIENT REPLY SKIP', 'MULTI', 'SET a 1', 'EXEC');
    await one.expect('+QUEUED', '*1\r\n+OK');
  });

  test('OFF suppresses all replies until ON', async () => {
    one.request(
      'CLIENT REPLY OFF',
      'SET a 1',
      'PING',
      'NOPE',
      'CLIENT REPLY SKIP',
      'CLIENT REPLY x',
      'INCR a',
    );
    await one.exchange(['CLIENT REPLY ON', '+OK'], ['GET a', '$1\r\n2']);
  });

  test('OFF does not suppress pub/sub messages and confirmations', async () => {
    one.request('CLIENT REPLY OFF', 'SUBSCRIBE c');
    await one.expect('*3\r\n$9\r\nsubscribe\r\n$1\r\nc\r\n:1');
    expect(await flagsOf(1)).toBe('P');
    two.request('PUBLISH c m', 'CLIENT KILL TYPE pubsub');
    await one.expect('*3\r\n$7\r\nmessage\r\n$1\r\nc\r\n$1\r\nm');
    expect(await one.closed()).toBe('');
  });

  test('RESET turns replies back on', async () => {
    one.request('CLIENT REPLY OFF', 'RESET', 'PING', 'CLIENT REPLY SKIP', 'CLIENT REPLY ON', 'PING');
    await one.expect('+RESET', '+PONG', '+OK', '+PONG');
  });

  test('rejects invalid arguments', async () => {
    one.request('CLIENT REPLY', 'CLIENT REPLY x', 'CLIENT REPLY ON');
    await one.expect("-ERR wrong number of arguments for 'client|reply' command", '-ERR syntax error', '+OK');
  });
});

test('LIST shows the state and activity of a connection', async () => {
  two.request('CLIENT NO-EVICT on', 'CLIENT NO-TOUCH ON', 'READONLY', 'MULTI', 'SET a 1');
  await two.expect('+OK', '+OK', '+OK', '+OK', '+QUEUED');
  expect(await flags()).toBe('xreT');
  one.request('CLIENT LIST ID 2');
  expect(await one.bulk()).toMatch(
    / multi=1 watch=0 qbuf=0 qbuf-free=0 argv-mem=0 multi-mem=[1-9]\d* rbs=0 rbp=0 obl=0 oll=0 omem=0 tot-mem=\d+ events=r cmd=set /,
  );
  two.request('DISCARD', 'RESET', 'CLIENT NO-EVICT OFF', 'CLIENT NO-EVICT x');
  await two.expect('+OK', '+RESET', '+OK', '-ERR syntax error');
  expect(await flags()).toBe('N');
  await one.exchange(['CLIENT LIST ID 0 99', '$0\r\n'], ['CLIENT LIST ID x', '-ERR Invalid client ID']);
});
