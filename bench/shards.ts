/**
 * Compares SET and GET on three shards and on one, and measures the cost of a migration. Each client uses
 * only the keys of one leader, as the connections of a cluster client do.
 *
 *   npm run bench -- shards [--nodes 3] [--seconds 2] [--rounds 5] [--warm-up 60]
 */
import { parseArgs } from 'node:util';
import { contains, parseRanges } from '../src/store/slots/ranges.ts';
import { keySlot } from '../src/store/slots/slot.ts';
import type { MoveStatus } from '../src/server/shards/admin/status-types.ts';
import { type Connection, randomKeysFor, randomKeysWhile, withClients } from './load.ts';
import { median } from './results.ts';
import { joinShards, migrate, slotsOfShards } from './sharding.ts';
import { ask, type Running, startKvorumSystem } from './systems.ts';
import { watchUsage } from './usage.ts';
import { keyOf, KEYS, NUMBER, titleOf, type Workload, workloadOf } from './workloads.ts';
import { WARM_UP_SECONDS_MAX } from './steady.ts';
import { measure as measureSteady } from './suites/commands.ts';

const { values: options } = parseArgs({
  options: {
    nodes: { type: 'string', default: '3' },
    seconds: { type: 'string', default: '2' },
    'warm-up': { type: 'string', default: WARM_UP_SECONDS_MAX },
    rounds: { type: 'string', default: '5' },
  },
});
/** These slots migrate back and forth. The load avoids them, because it does not follow redirects. */
const MOVED = '0-1023';
const MOVES = 10;
const CLIENTS = 48;

const fill = workloadOf('SET');
const begin = (): Promise<Running> => startKvorumSystem(Number(options.nodes), {});
const [alone, main, second, third] = [await begin(), await begin(), await begin(), await begin()];
for (const shard of [alone, main, second, third])
  await measureSteady([shard], fill, Number(options.seconds), Number(options['warm-up']));
// Only an empty cluster can become a shard.
for (const { leader } of [second, third]) await ask(leader, 'FLUSHALL');
await alone.fillKeys(fill);
await main.fillKeys(fill);
await joinShards(main, second, third);
const slotOf = (number: number): number =>
  keySlot(keyOf(fill).replace(NUMBER, String(number).padStart(NUMBER.length, '0')));
const numbers = Array.from({ length: KEYS }, (_, number) => number).filter(
  (number) => !contains(parseRanges(MOVED) ?? [], slotOf(number)),
);
const shares = (await slotsOfShards(main)).map((slots) =>
  numbers.filter((number) => contains(slots, slotOf(number))),
);
const one = { name: 'one shard', shards: [alone], shares: [numbers] };
const three = { name: 'three shards', shards: [main, second, third], shares };

console.log(
  '| workload | system | ops/s | CPU µs, all nodes | leaders | busiest leader |\n|---|---|---|---|---|---|',
);
for (const pipeline of [1, 16])
  for (const verb of ['SET', 'GET'] as const) {
    const workload = workloadOf(verb, { clients: CLIENTS, pipeline });
    const samples = new Map([one, three].map((system) => [system, [] as number[][]]));
    for (let round = 0; round <= Number(options.rounds); round++)
      for (const system of round % 2 === 0 ? [one, three] : [three, one]) {
        const sample = await measure(system, workload);
        // The first round warms up.
        if (round > 0) samples.get(system)?.push(sample);
      }
    for (const [{ name }, all] of samples) {
      const figures = (all[0] ?? []).map((_, at) =>
        median(all.map((sample) => sample[at] ?? 0)).toFixed(at === 0 ? 0 : 1),
      );
      console.log(`| ${titleOf(workload)} | ${name} | ${figures.join(' | ')} |`);
    }
  }
console.log(`\n${MOVES} moves of the slots ${MOVED}, medians:`);
report('at rest', await moveAround());
await withClients(workloadOf('SET', { clients: CLIENTS }), connectTo(three), async (run) => {
  let isMoving = true;
  const [timing, moves] = await Promise.all([
    run(randomKeysWhile(KEYS, () => isMoving)),
    moveAround().finally(() => (isMoving = false)),
  ]);
  report(`under ${Math.round(timing.opsPerSecond)} SETs a second`, moves);
});
process.exit(0);

function connectTo(system: typeof one): (workload: Workload, client: number) => Promise<Connection> {
  return async (workload, client) => {
    const at = client % system.shards.length;
    const [connection, own = []] = [
      await (system.shards[at] ?? main).connect(workload, client),
      system.shares[at],
    ];
    const nextKey = (): number => own[Math.floor(Math.random() * own.length)] ?? 0;
    return {
      send: (_any, count, done) => connection.send(nextKey, count, done),
      close: () => connection.close(),
    };
  };
}

async function measure(system: typeof one, workload: Workload): Promise<number[]> {
  for (const shard of [...one.shards, ...three.shards]) await shard.settle();
  return withClients(workload, connectTo(system), async (run) => {
    const watches = system.shards.map(({ leader, followers }) =>
      [leader, ...followers].map(({ process }) => watchUsage(process.pid)),
    );
    const { operations, opsPerSecond } = await run(randomKeysFor(KEYS, Number(options.seconds)));
    const used = watches.map((nodes) => nodes.map((since) => since(operations).cpuUs));
    const leaders = used.map(([leader = 0]) => leader);
    const sum = (all: readonly number[]): number => all.reduce((total, each) => total + each, 0);
    return [opsPerSecond, sum(used.flat()), sum(leaders), Math.max(...leaders)];
  });
}

async function moveAround(): Promise<MoveStatus[]> {
  const moves: MoveStatus[] = [];
  while (moves.length < MOVES)
    moves.push(
      ...(await migrate(main, '/move', { slots: MOVED, to: moves.length % 2 === 0 ? 's2' : 'main' })),
    );
  return moves;
}

function report(when: string, moves: readonly MoveStatus[]): void {
  const pauses = moves.map(({ pauseMs }) => pauseMs ?? Number.NaN);
  const copy = `${median(moves.map(({ keys }) => keys))} keys in ${median(moves.map(({ startedAt, endedAt }) => endedAt - startedAt))} ms`;
  console.log(
    `- ${when}: ${copy}; the cutover takes ${median(pauses).toFixed(1)} ms, at most ${Math.max(...pauses)} ms`,
  );
}
