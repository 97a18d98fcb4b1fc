/** `kvorum/testing` with parallel workers, test processes that are killed, and many faults. */
import { execFile, execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync } from 'node:fs';
import { promisify } from 'node:util';
import { Redis } from 'ioredis';
import { expect, onTestFinished, test } from 'vitest';
import { disconnectAfterTest, folder, RECONNECTING } from '../../support/resources.ts';
import { startCluster, TEST_SERVER } from '../../support/test-server.ts';

const argsOf = (program: string): string[] => [
  '--input-type=module',
  '-e',
  `const { startCluster, startServer } = await import(${JSON.stringify(TEST_SERVER)}); ${program}`,
];

/** Returns the environment of a test process, and a function that lists what it has left behind. */
function temporaryPlace(): { env: NodeJS.ProcessEnv; leftovers: () => string[] } {
  const directory = folder();
  const cache = 'node-compile-cache';
  // `e` adds the environment, which names the directory.
  const processes = () => execFileSync('ps', ['axeww', '-o', 'args'], { encoding: 'utf8' }).split('\n');
  return {
    env: { ...process.env, TMPDIR: directory },
    leftovers: () => [
      ...readdirSync(directory).filter((name) => name !== cache),
      ...processes().filter((line) => line.includes(directory)),
    ],
  };
}

test('eight parallel workers start and close 25 servers each', { timeout: 600_000 }, async () => {
  const { env, leftovers } = temporaryPlace();
  const program = `
    for (let round = 0; round < 25; round++) {
      const server = await startServer();
      const body = JSON.stringify(['INCR', 'count']);
      const headers = { 'content-type': 'application/json' };
      const response = await fetch(server.httpUrl + '/v1/command', { method: 'POST', headers, body });
      process.stdout.write(String((await response.json()).result));
      await server.close();
    }`;
  const run = () => promisify(execFile)(process.execPath, argsOf(program), { env });
  const outputs = await Promise.all(Array.from({ length: 8 }, run));
  expect(outputs).toEqual(outputs.map(() => ({ stdout: '1'.repeat(25), stderr: '' })));
  expect(leftovers()).toEqual([]);
});

const FROZEN = `const cluster = await startCluster(); await cluster.nodes[0].freeze(); console.log('frozen');`;

test.each([
  ['is killed with a frozen node', FROZEN, 1],
  ['is killed with its process group', FROZEN, -1],
  ['is killed during a start', `void startCluster(); setTimeout(() => console.log('starting'), 300);`, 1],
])('nothing remains of a test process that %s', async (_, program, sign) => {
  const { env, leftovers } = temporaryPlace();
  const child = spawn(process.execPath, argsOf(`${program} setTimeout(() => {}, 100_000);`), {
    env,
    detached: true,
  });
  onTestFinished(() => void child.kill('SIGKILL'));
  await once(child.stdout, 'data');
  expect(leftovers()).not.toEqual([]);
  process.kill(sign * child.pid!, 'SIGKILL');
  await expect.poll(leftovers).toEqual([]);
});

test('a test process that forgets close() exits', async () => {
  const { env, leftovers } = temporaryPlace();
  const output = await promisify(execFile)(process.execPath, argsOf(FROZEN), { env });
  expect(output).toEqual({ stdout: 'frozen\n', stderr: '' });
  await expect.poll(leftovers).toEqual([]);
});

test('the forwarders work while the event loop of the test is blocked', async () => {
  await using cluster = await startCluster();
  const program = `const response = await fetch('${cluster.httpUrl}/readyz'); console.log(response.status);`;
  expect(execFileSync(process.execPath, argsOf(program), { encoding: 'utf8' })).toBe('200\n');
});

test('an isolated node takes clients, but gets no writes until it is healed', async () => {
  await using cluster = await startCluster();
  const leader = await cluster.leader();
  const node = cluster.nodes.find((each) => each !== leader)!;
  const appliedAt = async ({ httpUrl }: typeof node) =>
    ((await (await fetch(`${httpUrl}/v1/status`)).json()) as { appliedIndex: number }).appliedIndex;
  await cluster.isolate(node);
  const redis = disconnectAfterTest(new Redis(cluster.url));
  for (let count = 0; count < 20; count++) await redis.incr('count');
  expect(await appliedAt(node)).toBeLessThanOrEqual((await appliedAt(leader)) - 20);
  await cluster.heal();
  expect(await disconnectAfterTest(new Redis(node.url)).get('count')).toBe('20');
});

test('a call continues at the successor of a leader that is frozen during it', async () => {
  await using cluster = await startCluster();
  const redis = disconnectAfterTest(new Redis(cluster.url, RECONNECTING));
  await redis.eval("for at = 1, 30000 do redis.call('SET', at, 1, 'EX', 600) end", 0);
  const leader = await cluster.leader();
  const advanced = cluster.advanceTime(600_001);
  while ((await redis.dbsize()) === 30_000);
  await Promise.all([advanced, leader.freeze()]);
  expect(await redis.dbsize()).toBe(0);
});

test('all nodes can be stopped and started, one at a time or together', async () => {
  await using cluster = await startCluster({ nodes: 5, args: ['--password', 'secret'] });
  const redis = disconnectAfterTest(new Redis(cluster.url, { ...RECONNECTING, password: 'secret' }));
  await redis.set('key', '1');
  await Promise.all(cluster.nodes.map((node) => node.kill()));
  for (const node of cluster.nodes) await node.start();
  await Promise.all(cluster.nodes.map((node) => node.stop()));
  await Promise.all(cluster.nodes.map((node) => node.start()));
  expect(await redis.get('key')).toBe('1');
  await cluster.reset();
  expect(await redis.get('key')).toBeNull();
});

test('50 rounds of kill, freeze, isolate and transfer lose no acknowledged write', {
  timeout: 900_000,
}, async () => {
  await using cluster = await startCluster();
  const clients = Array.from({ length: 4 }, () => disconnectAfterTest(new Redis(cluster.url, RECONNECTING)));
  const [checker] = clients as [Redis];
  const acknowledged: number[] = [];
  let last = 0;
  const write = async (redis: Redis): Promise<void> => {
    const member = ++last;
    await redis.sadd('members', member);
    acknowledged.push(member);
  };
  /** Each fault hits writes in flight, which may fail. A write after it must succeed. */
  const underLoad = async (fault: () => Promise<unknown>): Promise<void> => {
    let isDone = false;
    const writers = clients.map(async (redis) => {
      // oxlint-disable-next-line no-unmodified-loop-condition -- set below
      while (!isDone) await write(redis).catch(() => {});
    });
    await write(checker);
    await fault();
    await write(checker);
    isDone = true;
    await Promise.all(writers);
  };

  for (let round = 0; round < 50; round++) {
    let leader = await cluster.leader();
    await underLoad(() => leader.kill());
    await leader.start();
    leader = await cluster.leader();
    await underLoad(() => leader.freeze());
    await leader.resume();
    leader = await cluster.leader();
    await underLoad(() => cluster.isolate(leader));
    await cluster.heal();
    await underLoad(() => cluster.transfer());
  }
  const members = new Set((await checker.smembers('members')).map(Number));
  expect(acknowledged.length).toBeGreaterThanOrEqual(400);
  expect(acknowledged.filter((member) => !members.has(member))).toEqual([]);
});
