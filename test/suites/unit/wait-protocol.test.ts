/** `FollowerWaits` and `LeaderWaits` together, on whole simulated nodes. Times are virtual. */
import { describe, expect, test } from 'vitest';
import { FORMAT_MAX } from '../../../src/store/entry-format.ts';
import type { Reply } from '../../../src/store/testing/harness.ts';
import { CALM, leaderOf } from '../../sim/node-world/calm.ts';
import type { Machine } from '../../sim/node-world/machine.ts';
import { RPC_FAULTS } from '../../sim/node-world/rpcs.ts';
import { Session } from '../../sim/node-world/session.ts';
import { NodeWorld } from '../../sim/node-world/world.ts';
import { Random } from '../../sim/random.ts';

const UNDECLARED_PUSH = "EVAL return(redis.call('RPUSH','jobs','a')) 0";

/** Sends a new client's commands through the machine's proxy. Returns the array that receives the replies. */
function send(machine: Machine, ...lines: readonly string[]): Reply[] {
  const replies: Reply[] = [];
  const session = new Session(machine, { settled: (some) => replies.push(...some), repeated() {} });
  session.isProxied = true;
  for (const line of lines) {
    const args = line.split(' ');
    machine.proxy!.submit(/^B| BLOCK /.test(line) ? session.mayWait(args) : session.command(args));
  }
  return replies;
}

async function start(seed = 1) {
  const world = new NodeWorld({ ...CALM, seed, heartbeatMs: 100, clients: 0, sharesModules: true });
  world.clientsActive = false;
  await world.runUntil(
    'the newest format',
    () => world.machines.every(({ store }) => store?.format === FORMAT_MAX),
    20_000,
  );
  const leader = leaderOf(world);
  const [follower, other] = world.machines.filter((each) => each !== leader) as [Machine, Machine];
  const waiting = (): number => leader.driver!.blocked.size;
  return {
    world,
    leader,
    follower,
    other,
    waiting,
    stored: () => leaderOf(world).query('LRANGE', 'jobs', '0', '-1') as string[],
    isolate: () => world.network.cutBetween([follower.id], [leader.id, other.id]),
    block: async (machine = follower, line = 'BLPOP jobs 0'): Promise<Reply[]> => {
      const [before, replies] = [waiting(), send(machine, line)];
      await world.runUntil('the leader has the client', () => waiting() > before, 5000);
      await world.run(10 + 2 * machine.rpcDelayMs);
      return replies;
    },
    run: async (...lines: readonly string[]): Promise<Reply[]> => {
      const replies = send(leaderOf(world), ...lines);
      await world.runUntil('all replies', () => replies.length === lines.length, 1000);
      return replies;
    },
  };
}

describe('in a healthy cluster', () => {
  test('clients are served in order of arrival, before a later command sees their elements', async () => {
    const { world, leader, follower, other, block, run } = await start();
    const workers = [];
    for (const machine of [leader, follower, other, leader, follower]) workers.push(await block(machine));
    expect(await run('RPUSH jobs a', 'RPUSH jobs b', 'LLEN jobs', 'RPUSH jobs c d e', 'LPOP jobs')).toEqual([
      1,
      1,
      0,
      3,
      null,
    ]);
    await world.run(100);
    expect(workers.flat(2).join('').replaceAll('jobs', '')).toBe('abcde');
  });

  test('an element passes through a BLMOVE to a follower in the entry of its push', async () => {
    const { leader, block, run } = await start();
    await block();
    await block(leader, 'BLMOVE new jobs LEFT LEFT 0');
    expect(await run('RPUSH new a', 'EXISTS new jobs')).toEqual([1, 0]);
  });

  test('an unpredicted element goes to the first client', async () => {
    const { world, leader, block, run } = await start();
    const workers = [await block(), await block(leader)];
    await run(UNDECLARED_PUSH);
    await world.run(100);
    expect(workers).toEqual([[['jobs', 'a']], []]);
  });

  test('only a push for the client of a follower waits for that follower', async () => {
    const { leader, follower, block, run } = await start();
    follower.rpcDelayMs = 100;
    await block(leader, 'BLPOP mail 0');
    await block(follower, 'BLPOP mail 0');
    await block();
    const held = send(leader, 'RPUSH jobs a');
    await run('SET a 1', 'RPUSH unawaited a', 'RPUSH mail a');
    expect([held, leader.query('LLEN', 'mail')]).toEqual([[], 0]);
  });

  test('a proxy forwards other writes while a push waits for a distant follower', async () => {
    const { world, follower, other, block } = await start();
    follower.rpcDelayMs = 120;
    for (const gapMs of [0, 5]) {
      const worker = await block();
      const held = send(other, 'RPUSH jobs a');
      if (gapMs > 0) await world.run(gapMs);
      const write = send(other, 'SET a 1');
      await world.runUntil('the write has its reply', () => write.length > 0, 1000);
      expect([held, worker]).toEqual([[], []]);
      await world.run(2000);
      expect([held, worker]).toEqual([[1], [['jobs', 'a']]]);
    }
  });

  test('later pushes do not extend the wait of an earlier one', async () => {
    const { world, leader, follower, block } = await start();
    for (let count = 0; count < 5; count++) await block();
    follower.rpcDelayMs = 20;
    const first = send(leader, 'RPUSH jobs a');
    for (let count = 0; count < 20; count++) {
      await world.run(5);
      send(leader, 'RPUSH jobs b');
    }
    expect(first).toEqual([1]);
  });

  test('a follower that never acknowledges a probe in time is still served', async () => {
    const { world, follower, block, run } = await start();
    follower.rpcDelayMs = 200;
    const worker = await block();
    await run('RPUSH jobs a');
    await world.run(2000);
    expect(worker).toEqual([['jobs', 'a']]);
  });
});

describe('nothing that is pushed after a follower has failed is popped for its clients', () => {
  test.for([
    'RPUSH jobs a',
    'RENAME source jobs',
    'LMOVE source jobs LEFT LEFT',
    'RPUSH new a',
    "EVAL return(redis.call('RPUSH',KEYS[1],'a')) 1 jobs",
    "EVAL return(redis.call('RPUSH','new','a')) 0",
    UNDECLARED_PUSH,
  ])('%s', async (push) => {
    const { world, leader, block, run, isolate } = await start();
    await block();
    await block();
    await block(leader, 'BLMOVE new jobs LEFT LEFT 0');
    const survivor = await block(leader);
    // The acknowledgement of this probe must not count for the next push.
    await run('RPUSH source a', 'RPUSH jobs first');
    isolate();
    await run(push);
    await world.run(400);
    expect(survivor).toEqual([['jobs', 'a']]);
  });

  test.for([
    ['BZPOPMIN set 0', 'ZADD set 1 a'],
    ['XREADGROUP GROUP g c BLOCK 0 STREAMS stream >', 'XADD stream * f v'],
  ] as const)('%s', async ([pop, push]) => {
    const { world, follower, other, block, run } = await start();
    await run('XGROUP CREATE stream g $ MKSTREAM');
    await block(follower, pop);
    const survivor = await block(other, pop);
    world.pause(follower, 10_000);
    await run(push);
    await world.run(100);
    expect(survivor).toHaveLength(1);
  });

  test('not even if its acknowledgement of an earlier probe is still on its way', async () => {
    const { world, leader, follower, block, run, stored } = await start();
    await block();
    await block();
    follower.rpcDelayMs = 50;
    send(leader, 'RPUSH jobs before');
    await world.run(75);
    world.pause(follower, 10_000);
    await run('RPUSH jobs after');
    await world.run(1000);
    expect(stored()).toEqual(['after']);
  });

  test('not even by a script that has pushed nothing so far', async () => {
    const { world, block, run, isolate, stored } = await start();
    const script = "EVAL return(ARGV[1]and(redis.call('RPUSH',KEYS[1],ARGV[1]))) 1 jobs";
    await block();
    await run(script);
    isolate();
    await run(`${script} a`);
    await world.run(1000);
    expect(stored()).toEqual(['a']);
  });

  test('if its process has ended', async () => {
    const { world, follower, block, run, stored } = await start();
    await block();
    world.crash(follower, false);
    await run('RPUSH jobs a');
    expect(stored()).toEqual(['a']);
  });

  test('until its partition has healed', async () => {
    const { world, block, run, isolate, stored } = await start();
    const worker = await block();
    isolate();
    await run('RPUSH jobs a');
    await world.run(100);
    expect(stored()).toEqual(['a']);
    world.network.heal();
    await world.run(2000);
    expect(worker).toEqual([['jobs', 'a']]);
  });
});

describe('a consumer that is blocked at a follower', () => {
  /** Commits a pop of which the follower learns nothing. */
  async function servedUnnoticed(line?: string) {
    const scene = await start();
    const { world, leader, follower, block, isolate } = scene;
    const worker = await block(follower, line);
    send(leader, 'RPUSH jobs a');
    await world.runUntil('the probe is acknowledged', () => leader.driver!.heldRequests === 0, 100);
    isolate();
    await world.runUntil('the pop is applied', () => scene.waiting() === 0, 100);
    return { ...scene, worker };
  }

  test('gets its element from the log if the leader dies right after the commit', async () => {
    const { world, leader, block, run, stored } = await start();
    const worker = await block();
    await run('RPUSH jobs a b');
    expect(stored()).toEqual(['b']);
    world.crash(leader, false);
    await world.run(5000);
    expect([worker, stored()]).toEqual([[['jobs', 'a']], ['b']]);
  });

  test('gets its element although the disk of its node hangs', async () => {
    const { world, follower, block, run } = await start();
    const worker = await block();
    follower.storage.stallMs = 10_000;
    await run('RPUSH jobs a');
    await world.run(100);
    expect(worker).toEqual([['jobs', 'a']]);
  });

  test('leaves the queue of the leader while its node lags', async () => {
    const { world, leader, follower, block, waiting } = await start();
    await block();
    follower.storage.stallMs = 5000;
    send(leader, 'SET other 1');
    await world.runUntil('the client is withdrawn', () => waiting() === 0, 3000);
    await world.runUntil('the client is back', () => waiting() === 1, 5000);
  });

  test('does not time out while the leader may have served it', async () => {
    const { world, worker } = await servedUnnoticed('BLPOP jobs 1');
    await world.run(2000);
    expect(worker).toEqual([]);
    await world.run(6000);
    expect(String(worker[0])).toContain('UNKNOWN');
  });

  test('learns that its outcome is unknown if a snapshot hides the pop', async () => {
    const { world, leader, other, worker, run } = await servedUnnoticed();
    await world.run(1500);
    for (let count = 0; count < 100; count++) await run('INCR count');
    world.transferLeadership(leader);
    await world.runUntil('another leader', () => other.leads, 2000);
    world.network.heal();
    await world.run(5000);
    expect(String(worker[0])).toContain('UNKNOWN');
  });

  test('takes one element if the request that adds it is repeated', async () => {
    const { world, follower, block, run, stored } = await start();
    follower.nextWaitFault = () => 'repeated request';
    const worker = await block();
    await world.run(2500);
    await run('RPUSH jobs a b');
    await world.run(2500);
    expect([worker, stored()]).toEqual([[['jobs', 'a']], ['b']]);
  });

  test('stays out of the queue of the leader after a withdrawal, and is still served', async () => {
    const { world, follower, block, run, waiting } = await start();
    const worker = await block();
    const left = follower.proxy!.waits.withdraw().then(waiting);
    await world.run(1000);
    expect([await left, waiting()]).toEqual([0, 0]);
    await run('RPUSH jobs a');
    await world.run(100);
    expect(worker).toEqual([['jobs', 'a']]);
  });
});

test('a held push is rejected, and never runs, if its leader steps down', async () => {
  const { world, leader, block, isolate, stored } = await start();
  await block();
  isolate();
  const replies = send(leader, 'RPUSH jobs a', 'RPUSH jobs b');
  world.transferLeadership(leader);
  await world.run(3000);
  expect(replies.join()).toMatch(/(MOVED|CLUSTERDOWN).*(MOVED|CLUSTERDOWN)/);
  expect([stored(), leader.driver!.pendingBytes]).toEqual([[], 0]);
});

test.for([1, 2, 3, 4, 5, 6])(
  'lost, repeated and late messages lose and repeat no job (seed %i)',
  async (seed) => {
    const { world, leader, follower, other, stored } = await start(seed);
    const random = Random.of(seed, 'messages');
    follower.nextWaitFault = other.nextWaitFault = () =>
      random.chance(0.3) ? random.pick(RPC_FAULTS) : null;
    const workers: Reply[][] = [];
    const jobs = Array.from({ length: 60 }, (_, at) => `job${at}`);
    for (const job of jobs) {
      for (const timeout of ['0', '0.1'])
        workers.push(send(random.pick(world.machines), `BLPOP jobs ${timeout}`));
      await world.run(random.spread(1, 200));
      send(leader, `RPUSH jobs ${job}`);
    }
    await world.run(8000);
    const received = workers.flatMap(([reply]) => (Array.isArray(reply) ? [String(reply[1])] : []));
    expect([received.sort(), stored()]).toEqual([jobs.sort(), []]);
  },
);
