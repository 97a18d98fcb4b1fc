/** Which of the other shards serve no requests, as far as this node has heard. */
import type { Neighbour } from '../shards/neighbours.ts';

export interface DownShard {
  readonly name: string;
  readonly problem: string;
}

export function downShards(neighbours: readonly Neighbour[]): DownShard[] {
  return neighbours.flatMap(({ record: { name }, view, problem }) =>
    problem === null && view?.leader !== null ? [] : { name, problem: problem ?? 'it has no leader' },
  );
}
