/**
 * `npm run bench -- failover`: three kvorum nodes under a load of writes repeatedly lose their leader.
 * Measures the time from the loss to the first write that another node acknowledges, as seen by clients that
 * follow redirects.
 *
 * The leader is killed or frozen: see `leader-loss.ts`. After each loss every writer's last acknowledged
 * write is read back; the lost node returns and catches up before the next.
 *
 * Options: --runs N (10), --how kill|freeze (both), --writers N (8), --json; --syncs 0,60,250 and
 * --round-trips 0,200 (both 0): measure with each sync and each round trip between nodes slowed down by this
 * many ms; --lease TIME: with this read-lease.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { stopProcess } from '../test/support/processes.ts';
import { call, ReplyError, RespClient } from '../test/support/resp-client.ts';
import { bringBack, fail, type FailureMode, failureModesIn, settled } from './leader-loss.ts';
import { freshFolder, type KvorumNode, type Slowness, startKvorum, until } from './processes.ts';

const { values: options } = parseArgs({
  options: {
    runs: { type: 'string', default: '10' },
    writers: { type: 'string', default: '8' },
    how: { type: 'string', default: 'kill,freeze' },
    syncs: { type: 'string', default: '0' },
    'round-trips': { type: 'string', default: '0' },
    lease: { type: 'string' },
    json: { type: 'boolean', default: false },
  },
});

/** A client gives up on an unresponsive node after this time, and tries the next one. */
const TIMEOUT_MS = 200;
/** With slow disks and links, the client timeout grows by this many syncs and round trips. */
const TIMEOUT_FACTOR = 4;
/** Delay between attempts while no node accepts writes. */
const RETRY_MS = 5;
/** Duration of the load before each failure, so that the leader has requests in flight. */
const LOAD_MS = 1000;
const FAILOVER_MS_MAX = 30_000;

/** One client. Writes increasing numbers to its own key, one at a time, and follows redirects. */
class Writer {
  readonly key: string;
  /** The newest number whose write was acknowledged. */
  acknowledged = 0;
  #next = 0;
  #stopped = false;

  constructor(key: string) {
    this.key = key;
  }

  stop(): void {
    this.#stopped = true;
  }

  /** Writes until stopped. */
  async run(
    ports: readonly number[],
    timeoutMs: number,
    onAcknowledged: (port: number) => void,
  ): Promise<void> {
    for (let port = ports[0] ?? 0; !this.#stopped; await sleep(RETRY_MS)) {
      const error = await this.#writeTo(port, timeoutMs, onAcknowledged).catch(String);
      const moved = /^MOVED \d+ [^ ]+:(\d+)$/.exec(error);
      port = Number(moved?.[1] ?? ports[(ports.indexOf(port) + 1) % ports.length]);
    }
  }

  /** Writes to one node until it replies with an error. Resolves to the error's text. */
  async #writeTo(port: number, timeoutMs: number, onAcknowledged: (port: number) => void): Promise<string> {
    const client = await RespClient.connect({ port });
    try {
      while (!this.#stopped) {
        const [reply] = await client.send([['SET', this.key, String(++this.#next)]], timeoutMs);
        if (reply instanceof ReplyError) return reply.text;
        this.acknowledged = this.#next;
        onAcknowledged(port);
      }
      return '';
    } finally {
      client.close();
    }
  }
}

/** Kills or freezes the leader once. Returns the milliseconds until another node acknowledged a write. */
async function lose(
  how: FailureMode,
  nodes: readonly KvorumNode[],
  writers: number,
  { syncMs, roundTripMs }: Slowness,
): Promise<number> {
  const slowerMs = TIMEOUT_FACTOR * (syncMs + roundTripMs);
  const leader = await settled(nodes);
  const { promise: taken, resolve, reject } = Promise.withResolvers<number>();
  let lostAt = 0;
  const load = Array.from({ length: writers }, (_, at) => new Writer(`writer:${at}`));
  const ports = nodes.map(({ port }) => port);
  const running = load.map((writer) =>
    writer.run(ports, TIMEOUT_MS + slowerMs, (port) => {
      if (lostAt > 0 && port !== leader.port) resolve(performance.now() - lostAt);
    }),
  );
  await sleep(LOAD_MS + slowerMs);
  if (load.some(({ acknowledged }) => acknowledged === 0))
    throw new Error('a writer made no progress before the loss');

  lostAt = performance.now();
  const gone = fail(how, leader);
  const timeout = setTimeout(
    () => reject(new Error(`no write acknowledged ${FAILOVER_MS_MAX} ms after the loss`)),
    FAILOVER_MS_MAX,
  );
  const ms = await taken.finally(() => clearTimeout(timeout));
  for (const writer of load) writer.stop();
  await Promise.all([gone, ...running]);
  await checkWrites(
    load,
    nodes.filter((node) => node !== leader),
  );
  bringBack(how, leader);
  return ms;
}

/**
 * Checks that each acknowledged write is still there. A newer one, whose reply was lost, is also acceptable.
 */
async function checkWrites(load: readonly Writer[], survivors: readonly KvorumNode[]): Promise<void> {
  for (const { key, acknowledged } of load) {
    const found = await until(`${key} can be read`, async () => {
      for (const node of survivors) {
        const value = await call<string | null>(node, 'GET', key);
        // Only the leader replies without an error.
        if (value?.startsWith('-') !== true) return Number(value);
      }
      return null;
    });
    if (found < acknowledged)
      throw new Error(`${key}: ${acknowledged} was acknowledged, ${found} is there: A WRITE IS LOST`);
  }
}

const runs = Number(options.runs);
const writers = Number(options.writers);
if (!(runs > 0) || !(writers > 0)) throw new Error('use positive numbers: --runs N --writers N');
const hows = failureModesIn(options.how);
const numbers = (text: string): number[] =>
  text.split(',').map((part) => {
    if (!/^\d+$/.test(part))
      throw new Error(`"${part}" is not a number of ms; use --syncs 0,60 --round-trips 0,200`);
    return Number(part);
  });

interface Result extends Slowness {
  readonly how: FailureMode;
  /** Shortest first. */
  readonly ms: readonly number[];
}

const results: Result[] = [];
for (const roundTripMs of numbers(options['round-trips'])) {
  for (const syncMs of numbers(options.syncs)) {
    const nodes = await startKvorum(3, freshFolder('failover'), { syncMs, roundTripMs });
    if (options.lease !== undefined) {
      const reply = await call<string>(await settled(nodes), 'CONFIG', 'SET', 'read-lease', options.lease);
      if (reply !== 'OK') throw new Error(`--lease: ${reply}`);
    }
    for (const how of hows) {
      const ms: number[] = [];
      for (let run = 1; run <= runs; run += 1) {
        ms.push(Math.round(await lose(how, nodes, writers, { syncMs, roundTripMs })));
        console.error(
          `sync +${syncMs} ms, round trip +${roundTripMs} ms, ${how} ${run}: ${ms.at(-1) ?? 0} ms`,
        );
      }
      results.push({ how, syncMs, roundTripMs, ms: ms.sort((a, b) => a - b) });
    }
    await Promise.all(nodes.map((node) => stopProcess(node.process)));
  }
}
if (options.json) console.log(JSON.stringify({ writers, results }));
else {
  console.log(
    `\nfailover of 3 nodes under ${writers} writers: ms from the loss of the leader to the first write acknowledged elsewhere\n`,
  );
  console.log('| round trip | sync | leader | median | best | worst | runs |\n|---|---|---|---|---|---|---|');
  for (const { how, syncMs, roundTripMs, ms } of results) {
    const median = ((ms[(ms.length - 1) >> 1] ?? 0) + (ms[ms.length >> 1] ?? 0)) / 2;
    const cells = [`+${roundTripMs}`, `+${syncMs}`, how, median, ms[0], ms.at(-1), ms.length];
    console.log(`| ${cells.join(' | ')} |`);
  }
}
