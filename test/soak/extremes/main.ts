/**
 * Extreme loads on three real nodes, with a report of the results. Meanwhile a client sends a PING and a SET
 * every few ms and records the longest wait. At the end all nodes must hold the same data.
 *
 * ```
 * npm run soak -- extremes            all of it, some minutes
 * npm run soak -- extremes lua     one of: value, json, set, subscribers, blocked, lua
 * ```
 */
import { once } from 'node:events';
import { createConnection, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { Cluster, memoryOf, type NodeProcess, request } from '../../support/nodes/cluster.ts';
import { call, plain, ReplyError, RespClient, type WireReply } from '../../support/resp-client.ts';
import { until } from '../../support/wait.ts';

const TIMEOUT_MS = 300_000;
const PROBE_MS = 10;
const CLIENTS = 10_000;
const MEMBERS = 1_000_000;
const MEMBERS_PER_BATCH = 10_000;
const MIB = 1024 * 1024;
const PART = 16 * MIB;
/** Length of V8's longest string: 24 bytes less than 512 MiB. */
const VALUE = 512 * MIB - 24;
const MIDDLE = 256 * MIB;

/** The cluster for one scenario, and a connection to its leader. */
class Stage {
  readonly cluster: Cluster;
  leader: NodeProcess;
  #client: RespClient;

  constructor(cluster: Cluster, leader: NodeProcess, client: RespClient) {
    this.cluster = cluster;
    this.leader = leader;
    this.#client = client;
  }

  /** Runs a command on the leader, following leader changes. */
  async run(...args: string[]): Promise<WireReply> {
    for (;;) {
      const [reply = null] = await this.#client.send([args], TIMEOUT_MS);
      if (!(reply instanceof ReplyError) || !['MOVED', 'CLUSTERDOWN'].includes(reply.code)) return reply;
      this.#client.close();
      this.leader = await this.cluster.leader();
      this.#client = await RespClient.connect(this.leader);
    }
  }

  close(): void {
    this.#client.close();
  }

  runAll(requests: readonly (readonly string[])[]): Promise<WireReply[]> {
    return this.#client.send(requests, TIMEOUT_MS);
  }

  /** Opens `count` idle sockets to the leader. */
  async sockets(count: number): Promise<Socket[]> {
    const sockets: Socket[] = [];
    while (sockets.length < count) {
      const some = Array.from({ length: Math.min(500, count - sockets.length) }, () =>
        createConnection({ host: '127.0.0.1', port: this.leader.port, noDelay: true }),
      );
      await Promise.all(some.map((socket) => once(socket, 'connect')));
      sockets.push(...some);
    }
    return sockets;
  }
}

type Scenario = (stage: Stage, log: (what: string) => void) => Promise<void>;

const seconds = (since: number): string => `${((performance.now() - since) / 1000).toFixed(1)} s`;
const formatReply = (reply: WireReply): string => JSON.stringify(plain(reply));

/** Resolves once `isWhole` returns true for the data received on every socket. The sockets remain usable. */
function repliesOf(sockets: readonly Socket[], isWhole: (text: string) => boolean): Promise<string[]> {
  return Promise.all(
    sockets.map(
      (socket) =>
        new Promise<string>((resolve, reject) => {
          let text = '';
          const onData = (data: Buffer): void => {
            text += data.toString('latin1');
            if (!isWhole(text)) return;
            socket.off('data', onData);
            resolve(text);
          };
          socket.on('data', onData);
          socket.once('close', () =>
            reject(new Error(`a connection was closed after ${JSON.stringify(text)}`)),
          );
        }),
    ),
  );
}

const scenarios: Record<string, Scenario> = {
  async value(stage, log) {
    log(`a SET of 64 MiB: ${formatReply(await call(stage.leader, 'SET', 'whole', 'x'.repeat(64 * MIB)))}`);
    let from = performance.now();
    for (let length = 0; length < VALUE; length += PART) {
      const part = Math.min(PART, VALUE - length);
      const reply = await stage.run('APPEND', 'long', 'x'.repeat(part));
      if (reply !== length + part) return log(`APPEND to ${length} bytes: ${formatReply(reply)}`);
    }
    log(`${VALUE} bytes in parts of 16 MiB: ${seconds(from)}`);
    log(`one byte more: ${formatReply(await stage.run('APPEND', 'long', 'x'))}`);
    from = performance.now();
    const middle = await stage.run('GETRANGE', 'long', `${MIDDLE}`, `${MIDDLE + 2}`);
    log(`three bytes from its middle: ${formatReply(middle)} in ${seconds(from)}`);
    from = performance.now();
    await stage.run('SETRANGE', 'long', `${MIDDLE}`, 'y');
    log(`one byte changed: ${seconds(from)}`);
    from = performance.now();
    const length = await lengthOfReply(stage, ['GET', 'long']);
    log(`GET: ${typeof length === 'number' ? `${length} bytes` : length} in ${seconds(from)}`);
    from = performance.now();
    await stage.cluster.converged();
    log(`the followers have it: ${seconds(from)} later`);
    from = performance.now();
    log(`DEL: ${formatReply(await stage.run('DEL', 'long'))} in ${seconds(from)}`);
  },

  async json(stage, log) {
    const items = Array.from({ length: MEMBERS / 4 }, (_, id) => ({ id, name: `item ${id}`, sold: false }));
    for (const [name = '', path = '', ...rest] of [
      ['JSON.SET', '$', JSON.stringify({ items, text: `${'a'.repeat(100_000)}!` })],
      ['JSON.NUMINCRBY', '$.items[123456].id', '1'],
      ['JSON.DEL', '$.items[0]'],
      ['JSON.GET', '$.items[?(@.id==200000)].name'],
      ['JSON.TOGGLE', '$..sold'],
      ['JSON.DEL', '$..[?($..[?($..x)])]'],
      ['JSON.DEL', '$[?(@=~"^(a+)+$")]'],
      ['JSON.GET', `$[${'"items",'.repeat(100)}"items"]`],
    ]) {
      const from = performance.now();
      const reply = await stage.run(name, 'document', path, ...rest);
      log(`${name} ${path.slice(0, 32)}: ${formatReply(reply).slice(0, 64)} in ${seconds(from)}`);
    }
  },

  async set(stage, log) {
    let from = performance.now();
    for (let at = 0; at < MEMBERS; at += MEMBERS_PER_BATCH) {
      const members = Array.from({ length: MEMBERS_PER_BATCH }, (_, each) => `member:${at + each}`);
      await stage.run('SADD', 'set', ...members);
    }
    log(`${formatReply(await stage.run('SCARD', 'set'))} members added: ${seconds(from)}`);
    log(`MEMORY USAGE: ${formatReply(await stage.run('MEMORY', 'USAGE', 'set'))} bytes`);
    for (const command of [
      ['SISMEMBER', 'set', 'member:500000'],
      ['SRANDMEMBER', 'set', '1'],
      ['SPOP', 'set'],
      ['SUNIONSTORE', 'other', 'set'],
      ['SINTERCARD', '2', 'set', 'other'],
    ]) {
      from = performance.now();
      const reply = await stage.run(...command);
      log(`${command.join(' ')}: ${formatReply(reply)} in ${seconds(from)}`);
    }
    from = performance.now();
    log(`SMEMBERS: ${await lengthOfReply(stage, ['SMEMBERS', 'set'])} in ${seconds(from)}`);
    from = performance.now();
    log(`DEL of both: ${formatReply(await stage.run('DEL', 'set', 'other'))} in ${seconds(from)}`);
  },

  async subscribers(stage, log) {
    let from = performance.now();
    const sockets = await stage.sockets(CLIENTS);
    const subscribed = repliesOf(sockets, (text) => text.endsWith(':1\r\n'));
    for (const socket of sockets) socket.write('SUBSCRIBE news\r\n');
    await subscribed;
    log(`${CLIENTS} subscribers: ${seconds(from)}`);
    for (const [what, messages, bytes] of [
      ['one message', 1, 10],
      ['a hundred messages of 100 bytes', 100, 100],
    ] as const) {
      const message = 'x'.repeat(bytes);
      const whole = `*3\r\n$7\r\nmessage\r\n$4\r\nnews\r\n$${bytes}\r\n${message}\r\n`.length * messages;
      from = performance.now();
      const received = repliesOf(sockets, (text) => text.length === whole);
      const replies = await stage.runAll(
        Array.from({ length: messages }, () => ['PUBLISH', 'news', message]),
      );
      const published = seconds(from);
      await received;
      log(
        `${what}: PUBLISH replied ${formatReply(replies.at(-1) ?? null)} after ${published}, all received after ${seconds(from)}`,
      );
    }
    for (const socket of sockets) socket.destroy();
  },

  async blocked(stage, log) {
    let from = performance.now();
    const sockets = await stage.sockets(CLIENTS);
    for (const [at, socket] of sockets.entries()) socket.write(`BLPOP q${at % 100} 0\r\n`);
    const blocked = async () =>
      /blocked_clients:(\d+)/.exec(formatReply(await stage.run('INFO', 'clients')))?.[1];
    await until('all clients to block', async () => (await blocked()) === `${CLIENTS}`);
    log(`${CLIENTS} clients blocked on 100 lists: ${seconds(from)}`);
    from = performance.now();
    const served = repliesOf(sockets, (text) => text.startsWith('*2') && text.split('\r\n').length === 6);
    for (let at = 0; at < CLIENTS; at += 1000) {
      await stage.runAll(
        Array.from({ length: 1000 }, (_, each) => ['RPUSH', `q${(at + each) % 100}`, `${at + each}`]),
      );
    }
    const elements = (await served).map((text) => text.split('\r\n')[4]);
    log(`each got one of ${new Set(elements).size} elements: ${seconds(from)}`);
    log(`first come, first served: ${elements.every((element, at) => element === `${at}`)}`);
    for (const [at, socket] of sockets.entries()) socket.write(`BLPOP q${at % 100} 0\r\n`);
    await until('all clients to block again', async () => (await blocked()) === `${CLIENTS}`);
    from = performance.now();
    const closed = Promise.all(sockets.map((socket) => once(socket, 'close')));
    const other = stage.cluster.nodes.find((node) => node !== stage.leader);
    await request(stage.leader, 'POST /v1/cluster/transfer', { to: other?.id });
    await closed;
    log(
      `leadership transfer to ${other?.id}: all ${CLIENTS} clients are disconnected within ${seconds(from)}`,
    );
  },

  async lua(stage, log) {
    for (const [what, script] of [
      ['an endless loop', 'while true do end'],
      ['an endless loop that writes', "while true do redis.call('INCR', 'n') end"],
      ['an endless loop that catches errors', 'while true do pcall(function() while true do end end) end'],
      ['a string that doubles', "local s = 'x' while true do s = s .. s end"],
      ['a string of 1 GiB', "return #string.rep('x', 1024 * 1024 * 1024)"],
      ['a table that grows forever', 'local t = {} while true do t[#t + 1] = {} end'],
      ['infinite recursion', 'local function f() return 1 + f() end return f()'],
      [
        'a pattern that backtracks',
        "return string.find(string.rep('a', 30000), string.rep('.-', 20) .. 'b')",
      ],
    ] as const) {
      const from = performance.now();
      const reply = await stage.run('EVAL', script, '0');
      log(`${what}: ${formatReply(reply)} after ${seconds(from)}`);
    }
  },
};

/** Returns the length of a reply in bytes without keeping the reply; for an error, its text. */
async function lengthOfReply(stage: Stage, args: readonly string[]): Promise<number | string> {
  const [socket] = (await stage.sockets(1)) as [Socket];
  // The second reply marks the end of the first one.
  socket.write(`${args.join(' ')}\r\nECHO the-end\r\n`);
  let length = 0;
  let tail = '';
  let head = '';
  for await (const chunk of socket as AsyncIterable<Buffer>) {
    length += chunk.length;
    if (head.length < 200) head += chunk.toString('latin1', 0, 200);
    tail = (tail + chunk.toString('latin1', Math.max(0, chunk.length - 20))).slice(-20);
    if (tail.endsWith('the-end\r\n')) break;
  }
  socket.destroy();
  return head.startsWith('-') ? (head.split('\r\n')[0] ?? '') : length;
}

/**
 * Sends a request every few ms. The returned function stops this, and resolves to the longest time until a
 * reply, in ms.
 */
function probe(node: NodeProcess, request: readonly string[]): () => Promise<number> {
  const stopped = new AbortController();
  let longest = 0;
  const done = (async () => {
    const client = await RespClient.connect(node);
    while (!stopped.signal.aborted) {
      const from = performance.now();
      await client.send([request], TIMEOUT_MS);
      longest = Math.max(longest, performance.now() - from);
      await sleep(PROBE_MS);
    }
    client.close();
  })();
  // A scenario that fails stops the nodes. The lost connection must not hide its error.
  done.catch(() => {});
  return async () => {
    stopped.abort();
    await done;
    return longest;
  };
}

const chosen = process.argv.slice(2);
for (const [name, scenario] of Object.entries(scenarios)) {
  if (chosen.length > 0 && !chosen.includes(name)) continue;
  console.log(name);
  const cluster = await Cluster.start(3, ['--max-clients', '20000', '--log-level', 'warn']);
  try {
    const leader = await cluster.leader();
    const client = await RespClient.connect(leader);
    const pings = probe(leader, ['PING']);
    const sets = probe(leader, ['SET', 'probe', 'x']);
    const termBefore = (await cluster.status(leader))?.term;
    const stage = new Stage(cluster, leader, client);
    await scenario(stage, (what) => console.log(`  ${what}`));
    const [ping, set] = await Promise.all([pings(), sets()]);
    stage.close();
    const termAfter = (await cluster.status(leader))?.term;
    console.log(
      `  meanwhile: longest PING ${ping.toFixed(0)} ms, SET ${set.toFixed(0)} ms; terms ${termBefore} to ${termAfter}`,
    );
    console.log(
      `  peak memory: ${cluster.nodes.map((node) => `${node.id} ${memoryOf(node, 'VmHWM')} MiB`).join(', ')}`,
    );
  } finally {
    await cluster.stop();
  }
  console.log('  all nodes hold the same data');
}
