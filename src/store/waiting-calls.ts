/**
 * Blocking commands that wait inside one log entry. Each runs immediately after the write that provides what
 * it waits for, so no other command sees the element in between. The wait ends with the entry: only the
 * leader knows which clients stay blocked for longer, and they are not part of the replicated state.
 */
import { type Call, type DataCommand, forOneKey } from './command.ts';
import { isCallLocked } from './slot-locks.ts';
import type { CollectionType } from './types/collection.ts';
import { Stream } from './types/stream.ts';
import { typeOf, type Value } from './types/value.ts';
import type { StateView } from './replicated-state.ts';

const AWAITED: Readonly<Record<string, CollectionType>> = {
  list: 'list',
  'sorted-set': 'zset',
  stream: 'stream',
};

/** The type that a blocking command waits for. */
export function awaitedBy(command: DataCommand): CollectionType | undefined {
  return AWAITED[command.group];
}

/** Whether the value is a stream with entries that the group has not read. */
export function hasUnreadEntries(value: Value, group: string): boolean {
  if (!(value instanceof Stream)) return false;
  const lastRead = value.group(group)?.lastId;
  return lastRead !== undefined && lastRead < value.topId;
}

export interface WaitingCall extends Call {
  readonly database: number;
  readonly keys: readonly string[];
  /** Runs the command with the arguments for one key. Called once at most. */
  run(args: readonly string[]): void;
}

interface WaitQueue {
  readonly database: number;
  readonly key: string;
  readonly calls: Set<WaitingCall>;
}

export class WaitingCalls {
  /** By database and key. */
  readonly #queues: (Map<string, WaitQueue> | undefined)[] = [];
  /** The wait queues whose keys have changed, in the order of those changes. */
  readonly #ready = new Set<WaitQueue>();

  add(call: WaitingCall): void {
    const { database } = call;
    const queues = (this.#queues[database] ??= new Map<string, WaitQueue>());
    for (const key of call.keys) {
      const queue = queues.get(key) ?? { database, key, calls: new Set() };
      queues.set(key, queue);
      queue.calls.add(call);
    }
  }

  changed(key: string, database: number): void {
    const queue = this.#queues[database]?.get(key);
    if (queue !== undefined) this.#ready.add(queue);
  }

  /** Runs the calls that the changed keys can now serve, and then any calls that those unblock in turn. */
  serve({ databases, shard }: StateView, now: number): void {
    if (this.#ready.size === 0) return;
    for (const queue of this.#ready) {
      for (const call of queue.calls) {
        const value = databases.at(queue.database).find(queue.key, now)?.value;
        if (value === undefined) break;
        const group = call.command.consumerGroup?.(call.args) ?? null;
        if (group === null ? typeOf(value) !== awaitedBy(call.command) : !hasUnreadEntries(value, group))
          continue;
        const args = forOneKey(call.command, call.args, queue.key);
        if (isCallLocked(shard.transactions, { command: call.command, args })) continue;
        for (const key of call.keys) this.#queues[queue.database]?.get(key)?.calls.delete(call);
        call.run(args);
      }
      this.#ready.delete(queue);
    }
  }
}
