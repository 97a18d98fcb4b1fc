/** MOVE and SWAPDB for REPL sessions. A store has one database, so their replies do not depend on any key. */
import { withOneDatabase } from '../store/commands/databases.ts';
import { StateMachine } from '../store/state-machine.ts';
import type { Value } from '../common/value.ts';
import { ValueReply } from './value-reply.ts';

/** Returns the reply, or throws an error reply; undefined for all other commands. */
export function replyWithOneDatabase(name: string, args: readonly string[]): Value | undefined {
  const command = withOneDatabase.get(name);
  if (command === undefined) return undefined;
  const reply = new ValueReply(name, true);
  new StateMachine().read(command, args, reply, 0);
  return reply.result();
}
