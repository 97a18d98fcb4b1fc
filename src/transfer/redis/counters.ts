/** The statistics of Redis that show whether its data has changed. */
import { isWrite } from '../../formats/replay/checks.ts';
import { infoOf, ReplyError } from '../../resp-client/replies.ts';
import type { RedisNode } from './node.ts';
import type { Redis } from './redis.ts';

const PREFIX = 'cmdstat_';
/** Commands that change the data of Redis, and are no writes in the cluster's table. */
const OTHER_WRITE = /^(?:replicaof|slaveof|migrate|restore-asking|sflush)$/;
/** Commands that are counted when their wait times out, even during a pause. */
const BLOCKING = /^(?:b[lrz]m?(?:pop|move)|xreadgroup)/;

/** Numbers of calls, by the name of the command in lower case, such as `set` or `function|load`. */
export type Calls = Readonly<Record<string, number>>;

/** Sums over all primaries. */
export interface Counters {
  readonly evicted: number;
  /** Changes since the last snapshot. */
  readonly unsaved: number;
  readonly writes: Calls;
}

/** Returns the fields of several sections. Redis 6 takes only one at a time. */
export async function sectionsOf(
  node: RedisNode,
  ...sections: string[]
): Promise<ReadonlyMap<string, string>> {
  const replies = await node.ask(sections.map((section) => ['INFO', section]));
  return new Map(replies.flatMap((reply) => (reply instanceof ReplyError ? [] : [...infoOf(reply)])));
}

/** Returns the commands that have run at least once. */
export function callsIn(infos: readonly ReadonlyMap<string, string>[]): Calls {
  const calls = new Map<string, number>();
  for (const [field, value] of infos.flatMap((info) => [...info])) {
    const name = field.slice(PREFIX.length).toLowerCase();
    const count = field.startsWith(PREFIX) ? Number(/^calls=(\d+)/.exec(value)?.[1]) : 0;
    if (count > 0) calls.set(name, (calls.get(name) ?? 0) + count);
  }
  return Object.fromEntries(calls);
}

export function sumOf(infos: readonly ReadonlyMap<string, string>[], field: string): number {
  return infos.reduce((sum, info) => sum + Number(info.get(field) ?? 0), 0);
}

export async function countersOf(redis: Redis): Promise<Counters> {
  const infos = await redis.each((node) => sectionsOf(node, 'stats', 'persistence', 'commandstats'));
  const writes = Object.entries(callsIn(infos)).filter(
    ([name]) => isWrite(name.split('|')) || OTHER_WRITE.test(name),
  );
  return {
    evicted: sumOf(infos, 'evicted_keys'),
    unsaved: sumOf(infos, 'rdb_changes_since_last_save'),
    writes: Object.fromEntries(writes),
  };
}

/** Names the servers of Redis and the state of their data, for one cluster. Its text is replicated. */
export class Identity {
  /** Changes if Redis restarts, fails over, moves slots or evicts keys, or if the cluster is restored. */
  readonly #servers: string;
  /** NaN in the identities of release 0.6.0. */
  readonly #unsaved: number;
  readonly #writes: number;
  readonly text: string;

  constructor(text: string) {
    const [servers = '', unsaved, writes] = text.split(';');
    [this.text, this.#servers, this.#unsaved, this.#writes] = [
      text,
      servers,
      Number(unsaved),
      Number(writes),
    ];
  }

  static async of(redis: Redis, clusterId: string, counters?: Counters): Promise<Identity> {
    const { evicted, unsaved, writes } = counters ?? (await countersOf(redis));
    const total = Object.entries(writes).reduce(
      (sum, [name, count]) => sum + (BLOCKING.test(name) ? 0 : count),
      0,
    );
    return new Identity(`${clusterId} ${await redis.incarnation()} ${evicted};${unsaved};${total}`);
  }

  get hasCounters(): boolean {
    return !Number.isNaN(this.#writes);
  }

  hasServersOf(earlier: Identity): boolean {
    return this.#servers === earlier.#servers;
  }

  hasDataOf(earlier: Identity): boolean {
    return (
      this.hasServersOf(earlier) && this.#writes === earlier.#writes && this.#unsaved <= earlier.#unsaved
    );
  }
}
