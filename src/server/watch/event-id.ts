/**
 * A moment as text: `<index>[.<count>][@<cluster>]`. A restored cluster uses the same indexes for other
 * changes. With several shards an id is a list of such moments, with commas.
 */
import type { Moment } from './history.ts';

/** Stands for no moment: the watcher holds a part of the state, and has to begin anew. */
export const NO_MOMENT = 'none';
const MOMENT = /^(\d{1,15})(?:\.(\d{1,10}))?(?:@(\w{1,8}))?$/;
const CLUSTER_LETTERS = 8;

export function eventIdOf(clusterId: string, index: number, count: number = Infinity): string {
  return `${index}${count === Infinity ? '' : `.${count}`}@${clusterId.slice(0, CLUSTER_LETTERS)}`;
}

export function isEventId(id: string): boolean {
  return id === NO_MOMENT || id.split(',').every((part) => MOMENT.test(part));
}

/** Returns the id of a moment in each of several shards, in the order of their clusters. */
export function joinedEventId(ids: readonly string[]): string {
  const clusterOf = (id: string): string => id.slice(id.indexOf('@'));
  return ids.toSorted((one, other) => (clusterOf(one) < clusterOf(other) ? -1 : 1)).join(',');
}

/** Returns the moment of one shard in an id. A bare index names no log, so it is no shard's. */
export function partOfEventId(clusterId: string, id: string): string | undefined {
  return id.split(',').find((part) => part.endsWith(`@${clusterId.slice(0, CLUSTER_LETTERS)}`));
}

/** Returns `null` if the id names no moment of this cluster. */
export function momentOf(clusterId: string, id: string): Moment | null {
  const [, index, count = Infinity, cluster = ''] = MOMENT.exec(id) ?? [];
  return index !== undefined && clusterId.startsWith(cluster)
    ? { index: Number(index), count: Number(count) }
    : null;
}
