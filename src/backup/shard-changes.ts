/** Changes the shard state of a loaded store, with the same log entries that a running shard would apply. */
import { callOfChange, type ShardChange } from '../store/commands/shards.ts';
import { noReply } from '../store/reply.ts';
import type { StateMachine } from '../store/state-machine.ts';

/** `format`: the log format of the entry. `chunk`: see `callOfChange`. */
export function applyChange(
  store: StateMachine,
  change: ShardChange,
  format: number = store.format,
  chunk = '',
): void {
  const { command, args } = callOfChange(change, chunk);
  const error = (text: string): never => {
    throw new Error(`the shard ${store.shard.name} rejected the change ${change.type}: ${text}`);
  };
  store.beginEntry(store.appliedIndex + 1, store.time, format);
  store.execute(command, args, { ...noReply, error });
  store.endEntry();
}

/** Deletes the keys of slots that the shard does not own. */
export function sweepAll(store: StateMachine): void {
  while ((store.shard.state?.sweep ?? null) !== null) applyChange(store, { type: 'sweep' });
}
