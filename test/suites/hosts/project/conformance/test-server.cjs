/**
 * `kvorum/testing` with each client, as tests of a runner. `FAKE_TIMERS` is the guide's call for that runner,
 * and is absent for real timers.
 */
const assert = require('node:assert/strict');
const { compileFunction } = require('node:vm');

const HOUR_MS = 3_600_000;

/**
 * `load` imports or requires a module. `timers` has the runner's `fake()` and `restore()`, and in `globals`
 * the object that the guide's call names.
 */
exports.defineTests = (test, load, timers) => {
  const call = process.env.FAKE_TIMERS;
  const fakeSome = () => compileFunction(call, Object.keys(timers.globals))(...Object.values(timers.globals));

  /** `check` gets a server or a cluster, and a function that closes a client after the test. */
  const define = (title, start, fake, check) =>
    test(title, async () => {
      const opened = [];
      const closing = (client, close = 'close') => (opened.unshift(() => client[close]()), client);
      if (call !== undefined) fake();
      try {
        await check(closing(await (await load('kvorum/testing'))[start]()), closing);
      } finally {
        for (const close of opened) await close();
        timers.restore();
      }
    });

  async function checkKeys(server, send) {
    await send('SET', 'code', '1', 'PX', `${HOUR_MS}`);
    await send('SET', 'name', 'Alice');
    await server.advanceTime(HOUR_MS + 1);
    assert.deepEqual([...(await send('KEYS', '*'))], ['name']);
    await server.reset();
    assert.equal(await send('DBSIZE'), 0);
  }

  define('ioredis sees advanceTime and reset', 'startServer', fakeSome, async (server, closing) => {
    const { Redis } = await load('ioredis');
    const redis = closing(new Redis(server.url), 'quit');
    await checkKeys(server, (...args) => redis.call(...args));
  });

  define('node-redis sees advanceTime and reset', 'startServer', fakeSome, async (server, closing) => {
    const { createClient } = await load('redis');
    const redis = closing(await createClient({ url: server.url }).connect());
    await checkKeys(server, (...args) => redis.sendCommand(args));
  });

  define('BullMQ runs a job before and after reset', 'startServer', fakeSome, async (server, closing) => {
    const { Queue, Worker } = await load('bullmq');
    const connection = { host: server.host, port: server.port };
    const queue = closing(new Queue('sums', { connection }));
    const worker = closing(new Worker('sums', async ({ data }) => data.n + 1, { connection }));
    for (const n of [1, 2]) {
      const completed = new Promise((resolve) => worker.once('completed', (_, sum) => resolve(sum)));
      await queue.add('sum', { n });
      assert.equal(await completed, n + 1);
      assert.equal(await queue.getCompletedCount(), 1);
      await server.reset();
    }
  });

  define('connect() locks after its lease ends', 'startServer', timers.fake, async (server, closing) => {
    const { connect } = await load('kvorum/client');
    const kv = closing(await connect(server.httpUrl));
    const write = (before) =>
      kv.lock('job', async ({ guard }) => {
        await before?.();
        await kv.set('result', '1', { guard });
      });
    for (const endLeases of [() => server.reset(), () => server.advanceTime(HOUR_MS)]) {
      await write();
      await endLeases();
      await write();
      await assert.rejects(write(endLeases), { code: 'NOTHELD' });
    }
    await write();
  });

  define('connect() watches across a failover', 'startCluster', timers.fake, async (cluster, closing) => {
    const { connect } = await load('kvorum/client');
    const kv = closing(await connect(cluster.httpUrl));
    const changes = closing(await kv.watch('key'), 'return');
    await kv.set('key', 'before');
    await (await cluster.leader()).kill();
    await kv.set('key', 'after');
    for (const value of ['before', 'after']) assert.equal((await changes.next()).value.value, value);
  });
};
