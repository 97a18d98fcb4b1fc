/**
 * A moment as text: `<index>[.<count>][@<cluster>]`. A restored cluster uses the same indexes for other
 * changes.
 */
import type { Moment } from './history.ts';

/** Stands for no moment: the watcher holds a part of the state, and has to begin anew. */
export const NO_MOMENT = 'none';
export const EVENT_ID: RegExp = /^(?:none|(\d{1,15})(?:\.(\d{1,10}))?(?:@(\w{1,8}))?)$/;
const CLUSTER_LETTERS = 8;

export function eventIdOf(clusterId: string, index: number, count: number = Infinity): string {
  return `${index}${count === Infinity ? '' : `.${count}`}@${clusterId.slice(0, CLUSTER_LETTERS)}`;
}

/** Returns `null` if the id names no moment of this cluster. */
export function momentOf(clusterId: string, id: string): Moment | null {
  const [, index, count = Infinity, cluster = ''] = EVENT_ID.exec(id) ?? [];
  return index !== undefined && clusterId.startsWith(cluster)
    ? { index: Number(index), count: Number(count) }
    : null;
}
