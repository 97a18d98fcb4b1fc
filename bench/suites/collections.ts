/** The memory of many small collections and of a few large ones, and the stalls while a server fills up. */
import { setTimeout as sleep } from 'node:timers/promises';
import { call } from '../../test/support/resp-client.ts';
import { eachKey, withClients } from '../load.ts';
import { longestStall } from '../stall.ts';
import type { Running } from '../systems.ts';
import { residentMb } from '../usage.ts';
import { COLLECTION, type Verb, workloadOf } from '../workloads.ts';
import type { Figures, Scenario } from './sizes.ts';

/** Few commands are in flight, so that the wait for them is not mistaken for a stall. */
const FILLING = { clients: 4, pipeline: 50 };
/** Idle time for each of `--seconds`. The default lets a server release the working memory of the load. */
const IDLE_MS = 4000;

export const COLLECTIONS: readonly Scenario[] = [
  filledWith('HSET ten', 500_000, 'hashes'),
  filledWith('SADD ten', 300_000, 'sets'),
  filledWith('ZADD ten', 300_000, 'sorted sets'),
  filledWith('RPUSH ten', 300_000, 'lists'),
  filledWith('XADD small', 2_000_000, 'stream entries', ['XLEN', COLLECTION]),
  filledWith('ZADD', 2_000_000, 'sorted set members', ['ZCARD', COLLECTION]),
];

function filledWith(
  verb: Verb,
  count: number,
  unit: string,
  counter: readonly string[] = ['DBSIZE'],
): Scenario {
  return {
    nodes: 1,
    keys: count,
    unit,
    async measure(running, keys, seconds) {
      await sleep(IDLE_MS * seconds);
      const empty = residentMb(running.leader.process.pid);
      const stall = await longestStall(running, () => fill(running, verb, keys));
      const stored = await call(running.leader, ...counter);
      if (stored !== keys) throw new Error(`${keys} ${unit} were written, but ${Number(stored)} are stored`);
      return { 'resident MB when empty': empty, ...(await footprint(running, stall, seconds)) };
    },
  };
}

function fill({ connect }: Running, verb: Verb, keys: number): Promise<unknown> {
  return withClients(workloadOf(verb, FILLING), connect, (run) => run(eachKey(0, keys)));
}

async function footprint({ leader, settle }: Running, stallMs: number, seconds: number): Promise<Figures> {
  await settle();
  const loaded = residentMb(leader.process.pid);
  await sleep(IDLE_MS * seconds);
  const idle = residentMb(leader.process.pid);
  return { 'resident MB': loaded, 'resident MB when idle': idle, 'longest stall ms': stallMs };
}
