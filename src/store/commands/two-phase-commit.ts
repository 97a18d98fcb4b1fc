/**
 * The internal commands that carry the messages of `messages.ts`. Clients and scripts cannot call them.
 * `StateMachine` passes both to `participant.ts`.
 *
 * ```
 * kvorum.prepare prepare        only as the first call of a transaction
 * kvorum.transaction message    only outside of a transaction; the reply is also JSON
 * ```
 */
import { jsonArgument } from '../base/json-argument.ts';
import type { Call, DataCommand } from '../command.ts';
import { internalCommand } from './rows.ts';
import { FORMAT_OF } from '../entry-format.ts';
import { rejectWith } from '../errors.ts';
import type { Message, Prepare } from '../transactions/messages.ts';

function messageCarrier(name: string): DataCommand {
  return internalCommand({
    name,
    arity: 2,
    write: true,
    unmetered: true,
    clusterVersion: FORMAT_OF.crossShardTransactions,
    // MONITOR omits commands with the `admin` flag.
    flags: ['admin', 'skip_slowlog'],
    run: () => rejectWith(`ERR ${name} is not allowed in this position`),
  });
}

export const prepareCommand: DataCommand = messageCarrier('kvorum.prepare');
export const messageCommand: DataCommand = messageCarrier('kvorum.transaction');

export const transactionCalls: ReadonlyMap<string, DataCommand> = new Map(
  [prepareCommand, messageCommand].map((command) => [command.name, command]),
);

export function callOfPrepare(prepare: Prepare): Call {
  return { command: prepareCommand, args: [prepareCommand.name, jsonArgument(prepare)] };
}

export function callOfMessage(message: Message): Call {
  return { command: messageCommand, args: [messageCommand.name, jsonArgument(message)] };
}

/** Returns null for the calls of an ordinary transaction. */
export function prepareOf(calls: readonly Call[]): Prepare | null {
  const first = calls[0];
  return first?.command === prepareCommand ? (JSON.parse(first.args[1] ?? '') as Prepare) : null;
}

/** Returns null for any other call. */
export function messageOf({ command, args }: Call): Message | null {
  return command === messageCommand ? (JSON.parse(args[1] ?? '') as Message) : null;
}
