/**
 * An application at a fixed rate: a list and a stream as queues, sessions that expire, and reads through a
 * client-side cache. Every node has the same clients, and the size of the data levels off.
 */
import { randomBytes, randomInt } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { createClient, ErrorReply } from 'redis';
import type { NodeProcess } from '../../support/nodes/cluster.ts';
import { nodeRedisLoginOf } from '../../support/nodes/credentials.ts';
import { SoakError } from '../../support/soak.ts';
import { isTransient, retryTransient } from '../../support/wait.ts';

const SESSION_SECONDS = 120;
const STREAM_ENTRIES = 1000;
const PRODUCTS = 5000;
const CACHED_PRODUCTS = 1000;
const READS_PER_VISIT = 10;
/** Only detects a hang. */
const OUTAGE_MS_MAX = 90_000;

type Client = ReturnType<typeof clientOf>;

function clientOf(node: NodeProcess, caches: boolean) {
  return createClient({
    RESP: 3,
    ...nodeRedisLoginOf(node, { host: '127.0.0.1', port: node.port }),
    ...(caches && { clientSideCache: { maxEntries: CACHED_PRODUCTS } }),
  }).on('error', () => {});
}

export class Mix {
  /** The calls that have succeeded, including those that the cache has served. */
  requests = 0;
  /** The steps that an election has interrupted. */
  interruptions = 0;
  readonly #clients: Client[] = [];
  readonly #loops: Promise<void>[] = [];
  #failure: string | null = null;
  #isRunning = true;

  /** Each node gets a visit every `intervalMs`. */
  async start(nodes: readonly NodeProcess[], intervalMs: number): Promise<void> {
    for (const node of nodes) {
      const [web, worker, reader] = [clientOf(node, true), clientOf(node, false), clientOf(node, false)];
      this.#clients.push(web, worker, reader);
      for (const client of [web, worker, reader]) await client.connect();
      const stream = `events:${node.id}`;
      await retryTransient(() =>
        web.multi().del(stream).xGroupCreate(stream, 'readers', '0', { MKSTREAM: true }).exec(),
      );
      let visits = 0;
      this.#loops.push(
        this.#repeat(intervalMs, () => visit(web, node.id, visits++)),
        this.#repeat(0, () => worker.blPop('jobs', 1).then(() => 1)),
        this.#repeat(0, () => consume(reader, stream)),
      );
    }
  }

  /** Throws if a request has failed in a way that an election does not explain. */
  check(): void {
    if (this.#failure !== null) throw new SoakError(`a request was rejected: ${this.#failure}`);
  }

  /** Waits for the requests in flight. */
  async finish(): Promise<void> {
    this.#isRunning = false;
    await Promise.all(this.#loops);
    this.check();
  }

  [Symbol.dispose](): void {
    this.#isRunning = false;
    for (const client of this.#clients) if (client.isOpen) client.destroy();
  }

  /** `step` resolves to its number of requests. Steps that a delay has left out are not made up for. */
  async #repeat(intervalMs: number, step: () => Promise<number>): Promise<void> {
    const outage = setTimeout(() => (this.#failure ??= `no success in ${OUTAGE_MS_MAX} ms`), OUTAGE_MS_MAX);
    while (this.#isRunning) {
      // All visits start together, because drifting apart would change how many share a log entry.
      if (intervalMs > 0) await sleep(intervalMs - (performance.now() % intervalMs) + 2);
      try {
        const requests = await step();
        this.requests += requests;
        outage.refresh();
      } catch (error) {
        const { message } = error as Error;
        // A node without a leader releases or disconnects the clients that depend on one.
        if (isTransient(error) || message.startsWith('UNBLOCKED') || !(error instanceof ErrorReply))
          this.interruptions += 1;
        else this.#failure ??= message;
        await sleep(100);
      }
    }
    clearTimeout(outage);
  }
}

async function visit(client: Client, site: string, number: number): Promise<number> {
  const text = randomBytes(100).toString('hex');
  const product = (): string => `product:${randomInt(PRODUCTS)}`;
  const replies = await Promise.all([
    client.setEx(`session:${site}:${number}`, SESSION_SECONDS, text),
    client.expire(`session:${site}:${number - randomInt(100)}`, SESSION_SECONDS),
    client.rPush('jobs', text),
    client.sendCommand(['XADD', `events:${site}`, 'MAXLEN', '~', `${STREAM_ENTRIES}`, '*', 'text', text]),
    client.set(product(), text),
    ...Array.from({ length: READS_PER_VISIT }, () => client.get(product())),
  ]);
  return replies.length;
}

async function consume(client: Client, key: string): Promise<number> {
  const streams = await client.xReadGroup('readers', 'reader', { key, id: '>' }, { BLOCK: 1000 });
  const ids = (streams as { messages: { id: string }[] }[] | null)?.[0]?.messages.map(({ id }) => id);
  if (ids === undefined) return 1;
  await client.xAck(key, 'readers', ids);
  return 2;
}
