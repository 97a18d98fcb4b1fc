/** Keys that another client writes ten times a second, at a follower of their own shard and of another. */
import type { Page } from 'playwright-core';
import { afterAll, beforeAll, beforeEach, describe, expect, onTestFinished, test } from 'vitest';
import { Cluster, LONG_HEARTBEAT, type NodeProcess } from '../../support/nodes/cluster.ts';
import { Sharded } from '../../support/nodes/sharded.ts';
import {
  click,
  confirm,
  discard,
  insist,
  loseNextResponse,
  openKey,
  rowsOf,
  send,
  signIn,
  visit,
  waitForText,
} from './browser.ts';

const WRITE_EVERY_MS = 100;
/** Hash tags of the node's shard, and of the other one. */
const [HERE, THERE] = ['{b}', '{a}'];
let sharded: Sharded;
let node: NodeProcess;

beforeAll(async () => {
  const [main, s2] = await Promise.all([Cluster.start(2, LONG_HEARTBEAT), Cluster.start(1)]);
  sharded = new Sharded(main, s2);
  await sharded.addAll();
  await sharded.move('8192-16383', 's2');
  node = await main.follower();
});
afterAll(() => sharded.stop());
beforeEach(async () => void (await send(node, 'FLUSHALL')));

/** The other client. */
class Writer {
  /** The number of its writes so far. */
  count = 0;
  readonly #timer: NodeJS.Timeout;
  #last: Promise<unknown> = Promise.resolve();

  constructor(write: (number: number) => readonly unknown[]) {
    this.#timer = setInterval(() => {
      this.#last = this.#last.then(async () => {
        expect(await send(node, ...write(this.count))).not.toHaveProperty('code');
        this.count += 1;
      });
    }, WRITE_EVERY_MS);
    onTestFinished(() => this.stop());
  }

  /** Waits for a write that began after this call. */
  async hasWritten(): Promise<void> {
    const { count } = this;
    await expect.poll(() => this.count).toBeGreaterThan(count + 1);
  }

  async stop(): Promise<void> {
    clearInterval(this.#timer);
    await this.#last;
  }
}

/** Opens a dialog of the key, and submits it after the other client has written. */
async function change(
  page: Page,
  writer: Writer,
  button: string,
  fields = {},
  rejection?: string,
): Promise<void> {
  await click(openKey(page), button);
  await writer.hasWritten();
  await confirm(page, fields, rejection);
}

const numbers = (count: number): string[] => Array.from({ length: count }, (_, at) => `${at}`);

interface Case {
  readonly create: string;
  /** `#` stands for the number of the write. */
  readonly write: string;
  readonly steps: (page: Page, writer: Writer) => Promise<void>;
  readonly read: string;
  /** The reply to `read`, which has all writes of the other client. */
  readonly expected: (count: number) => unknown;
}

const CASES: Readonly<Record<string, Case>> = {
  string: {
    create: 'SET KEY old',
    write: 'APPEND KEY .',
    async steps(page, writer) {
      await change(page, writer, 'Edit', { Value: 'edited' }, 'Another client has changed this value');
      await discard(page);
      await change(page, writer, 'Append', { Value: 'added' });
    },
    read: 'STRLEN KEY',
    expected: (count) => 'oldadded'.length + count,
  },
  hash: {
    create: 'HSET KEY mine old spare x hits 0',
    write: 'HINCRBY KEY hits 1',
    async steps(page, writer) {
      await change(page, writer, 'Edit mine', { Value: 'edited' });
      await change(page, writer, 'Add element', { Field: 'added', Value: 'v' });
      await change(page, writer, 'Remove spare');
      await change(page, writer, 'Edit hits', { Value: '-1' }, 'Another client');
      await discard(page);
      await change(page, writer, 'Remove hits', {}, 'Another client');
      await click(page, 'Cancel');
    },
    read: 'HGETALL KEY',
    expected: (count) => ({ mine: 'edited', added: 'v', hits: `${count}` }),
  },
  list: {
    create: 'RPUSH KEY old spare',
    write: 'LINSERT KEY AFTER spare #',
    async steps(page, writer) {
      await change(page, writer, 'Edit 0', { Value: 'edited' });
      await change(page, writer, 'Add element', { Value: 'added' });
    },
    read: 'LRANGE KEY 0 -1',
    expected: (count) => ['edited', 'spare', ...numbers(count).reverse(), 'added'],
  },
  'list whose elements move': {
    create: 'RPUSH KEY old spare',
    write: 'LPUSH KEY #',
    async steps(page, writer) {
      for (const [value, verb, fields] of [
        ['old', 'Edit', { Value: 'edited' }],
        ['spare', 'Remove', {}],
      ] as const) {
        await page.getByLabel('Find an element').fill(value);
        await expect.poll(() => rowsOf(page, 'Elements')).toEqual([expect.stringContaining(value)]);
        await openKey(page)
          .getByRole('button', { name: new RegExp(`^${verb} \\d`) })
          .click();
        await writer.hasWritten();
        await confirm(page, fields, 'this value is now at index');
        await writer.hasWritten();
        await insist(page);
      }
    },
    read: 'LRANGE KEY 0 -1',
    expected: (count) => [...numbers(count).reverse(), 'edited'],
  },
  set: {
    create: 'SADD KEY old',
    write: 'SADD KEY #',
    async steps(page, writer) {
      await change(page, writer, 'Add element', { Member: '-1' });
      await page.getByLabel('Find an element').fill('old');
      await expect.poll(() => rowsOf(page, 'Elements')).toEqual(['old Remove']);
      await change(page, writer, 'Remove old');
    },
    read: 'SORT KEY',
    expected: (count) => ['-1', ...numbers(count)],
  },
  'sorted set': {
    create: 'ZADD KEY 0.1 mine 0 hits',
    write: 'ZINCRBY KEY 1 hits',
    async steps(page, writer) {
      await change(page, writer, 'Edit mine', { Score: '7' });
      await change(page, writer, 'Add element', { Member: 'added', Score: '8' });
      await change(page, writer, 'Edit hits', { Score: '-1' }, 'Another client');
      await discard(page);
    },
    read: 'ZMSCORE KEY mine added hits',
    expected: (count) => [7, 8, count],
  },
  stream: {
    create: 'XADD KEY 1-0 f old',
    write: 'XADD KEY * n #',
    async steps(page, writer) {
      await click(page, 'Oldest first');
      for (const Field of ['one', 'two']) await change(page, writer, 'Add element', { Field, Value: 'v' });
      await change(page, writer, 'Remove 1-0');
    },
    read: 'XLEN KEY',
    expected: (count) => count + 2,
  },
  'JSON document': {
    create: 'JSON.SET KEY $ {"hits":0,"mine":[1.0]}',
    write: 'JSON.NUMINCRBY KEY $.hits 1',
    async steps(page, writer) {
      await change(page, writer, 'Edit', { Value: '{}' }, 'Another client');
      await discard(page);
      await change(page, writer, 'Add element', { Member: 'a"b', Value: 'true' });
      await page.getByLabel('Path').fill('mine');
      await page.getByLabel('Path').press('Enter');
      await change(page, writer, 'Edit', { Value: '["edited"]' });
      await change(page, writer, 'Add element', { Value: '"added"' });
    },
    read: 'JSON.GET KEY',
    expected: (count) => JSON.stringify({ hits: count, mine: ['edited', 'added'], 'a"b': true }),
  },
};

describe.each([
  ['the shard of the node', HERE],
  ['another shard', THERE],
])('in %s', (_, tag) => {
  const key = `${tag}busy`;
  const argsOf = (line: string, number = 0): string[] =>
    line.replace('KEY', key).replace('#', `${number}`).split(' ');

  test.each(Object.entries(CASES))(
    'a busy %s is edited, extended, given a TTL and deleted, and keeps the writes of the other client',
    async (_type, { create, write, steps, read, expected }) => {
      await send(node, ...argsOf(create));
      const page = await visit(node, `#keys?key=${key}`);
      const writer = new Writer((number) => argsOf(write, number));
      await change(page, writer, 'Set TTL', { Seconds: '1 h' });
      await steps(page, writer);
      await writer.stop();
      expect(await send(node, ...argsOf(read))).toEqual(expected(writer.count));
      expect(await send(node, 'TTL', key)).toBeGreaterThan(0);

      // These writes do not create the key again.
      await change(page, new Writer((number) => ['EXPIRE', key, 1000 + number]), 'Delete');
      expect(await send(node, 'EXISTS', key)).toBe(0);
    },
  );

  test('a busy counter is overwritten on request', async () => {
    await send(node, 'SET', key, '0');
    const page = await visit(node, `#keys?key=${key}`);
    const writer = new Writer(() => ['INCR', key]);
    await change(page, writer, 'Edit', { Value: '1000000' }, 'Another client');
    await writer.hasWritten();
    await insist(page);
    expect(Number(await send(node, 'GET', key))).toBeGreaterThanOrEqual(1_000_000);
  });

  test('a key is created, and renamed into the other shard, once despite lost responses', async () => {
    const renamed = `${tag === HERE ? THERE : HERE}renamed`;
    const page = await visit(node, '#keys');
    await loseNextResponse(page, /v1\/transaction/);
    await click(page, 'New key');
    await confirm(page, { Name: key, Value: 'v' }, 'may have been applied');
    await confirm(page);
    await loseNextResponse(page, /v1\/transaction/, /RESTORE/);
    await click(page, 'Rename');
    await confirm(page, { Name: renamed }, 'may have been applied');
    await confirm(page);
    await page.getByRole('heading', { name: renamed }).waitFor();
    expect([await send(node, 'KEYS', '*'), await send(node, 'GET', renamed)]).toEqual([[renamed], 'v']);
  });

  test('a user without scripts or other keys edits a busy hash', async () => {
    await send(node, 'ACL', 'SETUSER', 'ann', 'reset', 'on', '>pw', '~*busy', '+@read', '+@write');
    await send(node, 'HSET', key, 'mine', 'old');
    const page = await visit(node, `#keys?key=${key}`);
    await click(page, 'Change user');
    await signIn(page, 'ann', 'pw');
    await waitForText(page, /^ann$/);
    await change(page, new Writer(() => ['HINCRBY', key, 'hits', '1']), 'Edit mine', { Value: 'edited' });
    expect(await send(node, 'HGET', key, 'mine')).toBe('edited');
  });
});

test('a lease is revoked at a node of another shard, once despite a lost response', async () => {
  const other = await sharded.leader('s2');
  const lease = await send(other, 'KVORUM.LEASE', 'GRANT', 600_000);
  const page = await visit(other, '#locks');
  await loseNextResponse(page, /v1\/command/, /KILL|REVOKE/);
  await click(page, `Revoke ${Number(lease)}`);
  await confirm(page, {}, 'may have been applied');
  await confirm(page);
  await waitForText(page, 'The lease is revoked');
});
