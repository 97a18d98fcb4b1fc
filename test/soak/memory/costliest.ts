/**
 * Finds the costliest arguments of each command. Candidates are generated for the full-size sources, but
 * timed on small ones under the same keys, which is much cheaper.
 */
import type { CommandSpec } from '../../../src/store/command.ts';
import { hasKeys } from '../../../src/store/key-specs.ts';
import { Random } from '../../sim/random.ts';
import { generate } from './arguments.ts';
import { abbreviated, inOneSlot, numbered } from './cases.ts';
import { KEYSPACE, type Request, type Source, TYPES } from './data.ts';
import { Fixture, sourcesOf } from './fixture.ts';
import type { Nodes } from './nodes.ts';

export interface Candidate {
  readonly command: CommandSpec;
  readonly type: string;
  readonly args: Request;
  /** CPU time on the small sources, times {@link GROWTH} if the request names the large one. */
  readonly ms: number;
}

export interface Options {
  readonly seed: number;
  readonly commands: readonly CommandSpec[];
  /** The size of the large sources. */
  readonly elements: number;
}

export const ALL_TYPES: readonly string[] = [...TYPES, KEYSPACE];

const SMALL_ELEMENTS = 10_000;
const SHORT_REQUEST_BYTES = 100;
/** Payloads such as scripts and dumps expand to ten or more times their length. */
const LONG_REQUEST_BYTES_PER_ELEMENT = 0.1;
/** Candidates of each length, for a command of one type and for one that is tried on every type. */
const ATTEMPTS = { ofOneType: 16, ofEachType: 3 } as const;
/** A cautious guess of how much slower a request gets when its source has its full size. */
const GROWTH = 5;
/** A candidate that takes this long needs no rival. */
const SLOW_ENOUGH_MS = 250;
/** A long request is checked besides a short one only if it takes this many times as long. */
const LONG_REQUEST_FACTOR = 3;

/** Returns the full-size sources of a type. */
export function sourcesFor({ seed, elements }: Options, type: string): Source[] {
  return sourcesOf(type, Random.of(seed, type).pick(['integers', 'words'] as const), elements);
}

function typesOf(command: CommandSpec): readonly string[] {
  if (TYPES.includes(command.group)) return [command.group];
  return hasKeys(command) ? TYPES : [KEYSPACE];
}

/** Returns one or two candidates for each command. `onRequest` is called before each request is sent. */
export async function findCostliest(
  nodes: Nodes,
  options: Options,
  onRequest: (description: string) => void,
): Promise<Candidate[]> {
  const { seed, commands, elements } = options;
  const short = new Map<CommandSpec, Candidate>();
  const long = new Map<CommandSpec, Candidate>();
  for (const type of ALL_TYPES) {
    const ofType = commands.filter((command) => typesOf(command).includes(type));
    if (ofType.length === 0) continue;
    const sources = sourcesFor(options, type);
    const small = sourcesOf(type, sources[0]!.shape, Math.min(elements, SMALL_ELEMENTS));
    const fixture = await Fixture.build(nodes, small);
    const time = async (command: CommandSpec, args: Request): Promise<number> => {
      onRequest(`small ${type}: ${abbreviated(args)}`);
      const elapsed = nodes.stopwatch();
      await nodes.send([numbered(args, 0)]);
      const ms = elapsed() * (args.includes(sources[0]!.key) ? GROWTH : 1);
      await fixture.restoreAfter(command);
      return ms;
    };
    for (const command of ofType) {
      const random = Random.of(seed, `${command.name} on ${type}`);
      const attempts = typesOf(command).length === 1 ? ATTEMPTS.ofOneType : ATTEMPTS.ofEachType;
      const tried = new Set<string>();
      for (const [costliest, bytes] of [
        [short, SHORT_REQUEST_BYTES],
        [long, LONG_REQUEST_BYTES_PER_ELEMENT * elements],
      ] as const)
        for (let attempt = 0; attempt < attempts; attempt++) {
          const args = candidateFor(random, command, sources, bytes, nodes.isSharded);
          const best = costliest.get(command)?.ms ?? 0;
          if (best >= SLOW_ENOUGH_MS || tried.has(args.join())) continue;
          tried.add(args.join());
          let ms = await time(command, args);
          // Compilation or garbage collection may have made it look slow.
          if (ms > best && ms < SLOW_ENOUGH_MS) ms = Math.min(ms, await time(command, args));
          if (ms >= best) costliest.set(command, { command, type, args, ms });
        }
    }
  }
  const isCostlier = ({ command, ms }: Candidate): boolean =>
    ms > LONG_REQUEST_FACTOR * short.get(command)!.ms;
  return [...short.values(), ...[...long.values()].filter(isCostlier)];
}

function candidateFor(
  random: Random,
  command: CommandSpec,
  sources: readonly Source[],
  bytes: number,
  isSharded: boolean,
): Request {
  // This work allows one repetition of a large key, which is enough to combine two.
  const { args } = generate(random, command, sources, { bytes, work: sources[0]!.elements });
  return random.chance(0.5) && isSharded ? inOneSlot(args) : args;
}
