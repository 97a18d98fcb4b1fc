/**
 * Sends every command with arguments that maximise its memory or its time.
 *
 *   npm run soak -- memory [--minutes 5 | --rounds 1] [--round 1] [--sample 20] [--report-resident]
 *   npm run soak -- memory --time [--sample 20] [--from geo]
 *
 * The first form checks that no node exits, exceeds its memory, differs from the others or fails to restart.
 * `--round` starts at the round that a failure names, and `--sample` shortens each round to that many cases.
 * `--report-resident` only reports peak resident memory, for small nodes (docs/reference/memory.md).
 *
 * The second form checks that no pipeline or transaction stalls the cluster: see `time-search.ts`.
 * `--sample` takes a random subset of that many commands.
 * `--from` continues an interrupted run at the keys of that type.
 *
 * Both accept these options:
 *
 *   --commands get,json  only these commands and groups
 *   --seed 1
 *   --nodes 3            of each shard
 *   --shards 1           with several, requests go through a proxy
 *   --elements 1000000   the size of a large key
 *   --memory 256mb       without it, the nodes have their default limit
 *   --heartbeat 500      long, so that a busy machine causes no elections; a node's default is 100
 *   --verbose            reports each request
 */
import { forMinutes, soak } from '../../support/soak.ts';
import { COMMANDS } from './cases.ts';
import { MemorySearch } from './memory-search.ts';
import { runSearch } from './search.ts';
import { selectCommands, TimeSearch } from './time-search.ts';

function bytesOf(size: string): number {
  const [, number, unit] = /^(\d+)(mb|gb)$/i.exec(size) ?? [];
  if (unit === undefined)
    throw new Error(`--memory '${size}' is not a size: write --memory 256mb, for example`);
  return Number(number) * 2 ** (unit.toLowerCase() === 'mb' ? 20 : 30);
}

await soak(
  {
    seed: 1,
    nodes: 3,
    shards: 1,
    memory: '',
    heartbeat: 500,
    verbose: false,
    minutes: 5,
    rounds: Infinity,
    round: 1,
    'report-resident': false,
    time: false,
    commands: '',
    from: 'string',
    sample: Infinity,
    elements: 1_000_000,
  },
  (flags) => {
    const { seed, nodes, shards, memory, heartbeat, verbose, time, elements, rounds } = flags;
    const topology = {
      nodes,
      shards,
      heartbeatMs: heartbeat,
      memoryBytes: memory === '' ? null : bytesOf(memory),
      limitsResident: !time && !flags['report-resident'],
    };
    if (time) {
      const commands = selectCommands(flags.commands, flags.sample, seed);
      return runSearch(
        topology,
        (started) => new TimeSearch(started, { seed, commands, elements, verbose, from: flags.from }),
      );
    }
    const shouldContinue = forMinutes(rounds < Infinity ? Infinity : flags.minutes);
    const selected = new Set(selectCommands(flags.commands, Infinity, seed));
    const options = {
      seed,
      commands: COMMANDS.filter((command) => selected.has(command)),
      firstRound: flags.round,
      rounds,
      elements,
      sample: flags.sample,
      shouldContinue,
      verbose,
    };
    return runSearch(topology, (started) => new MemorySearch(started, options));
  },
);
