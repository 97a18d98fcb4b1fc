/**
 * Where the counters and clocks of a run start. Half of the seeds start a new cluster. The others start from
 * the snapshot of an old one, so close below 2^31 or 2^32 that most runs cross that boundary.
 */
import {
  asIndex,
  asTerm,
  type Configuration,
  type Index,
  type SnapshotMeta,
  type Term,
} from '../../src/raft/types.ts';
import { Random } from './random.ts';

export interface Origin {
  /** The position of the snapshot that all nodes start from; 0 if there is none. */
  readonly index: Index;
  readonly term: Term;
  readonly writeNumber: number;
  /** `null` leaves a clock to the simulator. The wall clock crosses the boundary in seconds. */
  readonly monotonicMs: number | null;
  readonly wallMs: number | null;
}

export const ZERO: Origin = {
  index: asIndex(0),
  term: asTerm(0),
  writeNumber: 0,
  monotonicMs: null,
  wallMs: null,
};

/** Has its own random stream, so that the rest of a seed's plan does not depend on it. */
export function originOf(seed: number): Origin {
  const random = Random.of(seed, 'origin');
  const boundary = random.pick([0, 0, 2 ** 31, 2 ** 32]);
  if (boundary === 0) return ZERO;
  const distance = (from: number, to: number): number => Math.floor(random.spread(from, to));
  return {
    index: asIndex(boundary - distance(2, 200)),
    term: asTerm(boundary - distance(1, 5)),
    writeNumber: boundary - distance(2, 200),
    monotonicMs: boundary - distance(200, 3000),
    wallMs: boundary * 1000 - distance(200, 3000),
  };
}

/** Describes the snapshot of an origin. Its checksum is the state hash of `checks.ts`. */
export function snapshotAt({ index, term }: Origin, configuration: Configuration): SnapshotMeta | null {
  return index === 0
    ? null
    : { index, term, configuration, configurationIndex: index, bytes: 0, checksum: 0 };
}

/** Returns the first reading of a node's monotonic clock, which differs between nodes. */
export function clockStart({ monotonicMs }: Origin, random: Random): number {
  return monotonicMs === null ? random.below(1_000_000) : monotonicMs - random.below(1000);
}
