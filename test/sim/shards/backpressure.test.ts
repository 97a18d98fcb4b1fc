/**
 * Tests that a proxy fetches only the replies that its clients and its memory can take. Times are virtual.
 */
import { describe, expect, test } from 'vitest';
import { ReplyReservation } from '../../../src/server/reply-limit.ts';
import { callOf } from '../../../src/store/table.ts';
import { command, transaction } from './caller.ts';
import type { SimNode } from './node.ts';
import { PipelinedClient } from './pipelined-client.ts';
import { HIGH, LOW, runSharded, type Story } from './scripted.ts';

const MIB = 2 ** 20;
const VALUE_BYTES = 600_000;
const [NEAR, FAR] = [`${LOW}big`, `${HIGH}big`];
const repeat = <Item>(count: number, ...items: Item[]): Item[] =>
  Array.from({ length: count }, () => items).flat();
const multi = (...lines: string[]) =>
  transaction(
    lines.map((line) => callOf(line.split(' '))),
    [],
    0,
    null,
  );

/** Reads only when it is told to. */
class SlowClient {
  readonly replyLimit: ReplyReservation;
  readonly #client: PipelinedClient;
  #read = 0;
  #idle = (): void => {};

  constructor(node: SimNode, lines: readonly string[], relaxedOrder = false) {
    const client: PipelinedClient = (this.#client = new PipelinedClient(node, {
      relaxedOrder,
      unreadBytes: () => client.writer.replies.slice(this.#read).join('').length,
      onProgress: () => {
        client.backPressure.awaitReservation(this.replyLimit.withheldBytes > 0);
        if (!client.pipeline.hasPending) this.#idle();
      },
    }));
    client.replyLimit = this.replyLimit = new ReplyReservation(node.memory);
    for (const line of lines)
      client.pipeline.add(command(line.split(' '))(client, node), line.startsWith('incr'));
  }

  /** The length of each string, or the reply itself. */
  get replies(): unknown[] {
    return this.#client.writer.replies.map((reply) => (typeof reply === 'string' ? reply.length : reply));
  }

  /** Reads all replies, and resolves when the proxy has stopped working for this client. */
  read(): Promise<void> {
    this.#read = this.replies.length;
    this.#client.pipeline.submit();
    return new Promise((resolve) => (this.#idle = resolve));
  }

  async readAll(): Promise<void> {
    while (!this.#client.pipeline.idle) await this.read();
  }
}

/**
 * Runs `play` with a large value in each shard. `fetched` returns the bytes that have crossed the network.
 */
function withValues(play: (story: Story, fetched: () => number) => Promise<void>, nodes = 1): Promise<void> {
  const run = async (story: Story): Promise<void> => {
    await story.send('main', `setrange ${NEAR} ${VALUE_BYTES - 1} x`, `setrange ${FAR} ${VALUE_BYTES} x`);
    const { network } = story.world;
    const ask = network.ask.bind(network);
    let bytes = 0;
    network.ask = async (...args) => {
      const response = await ask(...args);
      bytes += response.length;
      return response;
    };
    await play(story, () => bytes);
  };
  return runSharded(2, run, nodes);
}

describe('a client that does not read gets few replies, and later all of them in order', () => {
  const lengthOf = (line: string): number => (line.includes(FAR) ? VALUE_BYTES + 1 : VALUE_BYTES);
  test.for([
    ['another shard', [`get ${FAR}`], true],
    ['the shard of a proxy that leads it', [`get ${NEAR}`], true],
    ['the shard of a proxy that follows', [`get ${NEAR}`], false],
    ['alternating shards', [`get ${NEAR}`, `get ${FAR}`], true],
  ] as const)('from %s', ([, lines, leads]) =>
    withValues(async (story, fetched) => {
      const node = story.group('main').nodes.find(({ leading }) => leading === leads)!;
      const pipeline = repeat(12 / lines.length, ...lines);
      const client = new SlowClient(node, pipeline);
      await client.read();
      expect(client.replies).toEqual(pipeline.slice(0, 2).map(lengthOf));
      expect(fetched()).toBeLessThan(3 * VALUE_BYTES);
      await client.readAll();
      expect(client.replies).toEqual(pipeline.map(lengthOf));
    }, 3),
  );

  test('if writes lie between its reads, each of which runs once', () =>
    withValues(async (story) => {
      const client = new SlowClient(story.node('main'), repeat(20, `get ${FAR}`, `incr ${HIGH}n`));
      await client.read();
      expect(client.replies.length).toBeLessThanOrEqual(3);
      await client.readAll();
      expect(client.replies).toEqual(Array.from({ length: 20 }, (_, at) => [VALUE_BYTES + 1, at + 1]).flat());
    }));

  test('with relaxed order, in which each write runs once', () =>
    withValues(async (story, fetched) => {
      const lines = repeat(20, `get ${FAR}`, `get ${NEAR}`, `incr ${LOW}n`, `incr ${HIGH}n`);
      const client = new SlowClient(story.node('main'), lines, true);
      await client.read();
      expect(fetched()).toBeLessThan(3 * VALUE_BYTES);
      expect(Number(await story.send('main', `get ${LOW}n`))).toBeLessThan(2);
      await client.readAll();
      const expected = Array.from({ length: 20 }, (_, at) => [VALUE_BYTES + 1, VALUE_BYTES, at + 1, at + 1]);
      expect(client.replies).toEqual(expected.flat());
    }));

  test('of requests across shards', () =>
    withValues(async (story) => {
      const client = new SlowClient(story.node('main'), repeat(4, `mget ${NEAR} ${FAR}`));
      await client.read();
      expect(client.replies).toHaveLength(1);
      await client.readAll();
      expect(client.replies).toHaveLength(4);
    }));
});

describe('while the memory for clients is full', () => {
  /** Returns a function that frees the memory again. */
  function fill({ memory }: SimNode): () => void {
    Object.assign(memory, { max: 8 * MIB });
    memory.countReserved(memory.max);
    return () => memory.countReserved(-memory.max);
  }

  test('a short reply arrives, and of a long one only its size', () =>
    withValues(async (story, fetched) => {
      fill(story.node('main'));
      const client = new SlowClient(story.node('main'), [`strlen ${FAR}`, `get ${FAR}`, `strlen ${FAR}`]);
      await client.read();
      expect(client.replies).toEqual([VALUE_BYTES + 1]);
      expect(client.replyLimit.withheldBytes).toBe(VALUE_BYTES + 3);
      expect(fetched()).toBeLessThan(VALUE_BYTES);
    }));

  test('a request across shards does not wait for the reservation of its own client', () =>
    withValues(async (story) => {
      const node = story.node('main');
      Object.assign(node.memory, { max: MIB });
      const client = new SlowClient(node, [`mget ${NEAR} ${FAR}`]);
      await client.replyLimit.reserve(2 * VALUE_BYTES);
      await client.read();
      expect(client.replies).toEqual([[expect.any(String), expect.any(String)]]);
    }));

  test.for([
    ['a read across shards', `mget ${NEAR} ${FAR}`, 2, null],
    ['a transaction across shards', multi(`incr ${LOW}n`, `get ${NEAR}`, `get ${FAR}`), 3, '1'],
    ['KEYS', 'keys *', 3, null],
  ] as const)('%s waits without locks or replies', ([, request, length, counter]) =>
    withValues(async (story, fetched) => {
      await story.send('s2', ['set', HIGH + 'k'.repeat(VALUE_BYTES), '']);
      const free = fill(story.node('main'));
      let replies: unknown[] = [];
      const sent = story.send('main', request).then((all) => (replies = all));
      await story.sleep(500);
      expect(replies).toEqual([]);
      expect(fetched()).toBeLessThan(VALUE_BYTES);
      expect(story.world.groups.map(({ witness }) => witness.shard.transactions.size)).toEqual([0, 0]);
      free();
      await sent;
      expect(replies[0]).toHaveLength(length);
      expect(await story.send('main', `get ${LOW}n`)).toEqual([counter]);
      expect(story.node('main').memory.fetchBytesMax).toBe(4 * MIB);
    }),
  );
});

describe('a request across shards whose reply is too long is rejected before it is fetched', () => {
  const keys = repeat(60, NEAR, FAR);
  const error =
    /^-ERR .* at least 7[12]\d{6} bytes, and the limit is 67108864; nothing was applied; request less/;
  test.for([
    ['a read', `mget ${keys.join(' ')}`, 0],
    ['a transaction', multi(`incr ${LOW}n`, `mget ${keys.join(' ')}`), 1],
  ] as const)('%s', ([, request, attempts]) =>
    withValues(async (story, fetched) => {
      expect(await story.send('main', request, `get ${LOW}n`)).toEqual([expect.stringMatching(error), null]);
      expect(fetched()).toBeLessThan(VALUE_BYTES);
      const { aborted } = story.node('main').shards.transactions.statistics;
      expect(aborted).toEqual({ conflict: 0, unavailable: 0, timeout: 0, rejected: attempts });
    }),
  );
});
