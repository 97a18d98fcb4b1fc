/** Recognizes a blocking write that would find nothing and change nothing, and so needs no log entry. */
import { type Call, type DataCommand, keysOf } from './command.ts';
import { waitIfDrained } from './commands/stream-reads.ts';
import type { Wait } from './context.ts';
import { noReply } from './reply.ts';
import type { StateMachine } from './state-machine.ts';
import { awaitedBy } from './waiting-calls.ts';

const readForms = new WeakMap<DataCommand, DataCommand>();

/** Returns what the call would wait for on the applied data; null if it has to run in an entry. */
export function waitOfEmptyPoll(
  store: StateMachine,
  { command, args }: Call,
  database: number,
  now: number,
): Wait | null {
  const type = awaitedBy(command);
  if (type === undefined || store.shard.transfer.isReadOnly) return null;
  const keyspace = store.databases.at(database);
  if (type !== 'stream' && keysOf(command, args).some((key) => keyspace.peek(key) !== undefined)) return null;
  let read = readForms.get(command);
  if (read === undefined) {
    // Without its keys, a pop only checks its arguments.
    read = { ...command, write: false, run: type === 'stream' ? waitIfDrained : command.run };
    readForms.set(command, read);
  }
  return store.readOrWait(read, args, noReply, now, database);
}
