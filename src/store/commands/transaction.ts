/** Declares MULTI, EXEC, DISCARD, WATCH and UNWATCH. `server/clients/multi.ts` runs them. */
import type { CommandSpec } from '../command.ts';
import { ALL_KEYS, NO_KEYS } from './positions.ts';
import { complete, type Row } from './rows.ts';

/**
 * A transaction command. These change the state of the connection, so they have no handler here: the
 * connection recognizes them by name.
 */
export interface TransactionCommand extends CommandSpec {
  readonly kind: 'transaction';
  readonly name: 'multi' | 'exec' | 'discard' | 'watch' | 'unwatch';
}

const specs: readonly Row<TransactionCommand>[] = [
  {
    name: 'multi',
    arity: 1,
    flags: ['noscript', 'loading', 'stale', 'fast', 'allow_busy'],
    summary: 'Begins a transaction: queues the following commands until EXEC',
    since: '1.2.0',
    complexity: 'O(1)',
  },
  {
    name: 'exec',
    arity: 1,
    flags: ['noscript', 'loading', 'stale', 'skip_slowlog'],
    summary: 'Runs the queued commands as one transaction, unless a watched key has changed',
    since: '1.2.0',
    complexity: 'that of the queued commands',
  },
  {
    name: 'discard',
    arity: 1,
    flags: ['noscript', 'loading', 'stale', 'fast', 'allow_busy'],
    summary: 'Discards the queued commands of a transaction and all watches',
    since: '2.0.0',
    complexity: 'O(n) in the queued commands',
  },
  {
    name: 'watch',
    arity: -2,
    flags: ['noscript', 'loading', 'stale', 'fast', 'allow_busy'],
    keys: ALL_KEYS,
    keyUse: 'RO',
    usage: '<key> [<key> ...]',
    summary: 'Watches keys: the next EXEC fails if one of them has changed',
    differs:
      'For a missing key, EXEC may also fail after [very many removals](limits.md#connections-and-requests) of other keys.',
    since: '2.2.0',
    complexity: 'O(1) per key',
  },
  {
    name: 'unwatch',
    arity: 1,
    flags: ['noscript', 'loading', 'stale', 'fast', 'allow_busy'],
    summary: 'Removes all watches of this connection',
    since: '2.2.0',
    complexity: 'O(1)',
  },
];

export const transactionCommands: readonly TransactionCommand[] = specs.map((spec) =>
  complete({ kind: 'transaction', group: 'transactions', keys: NO_KEYS, ...spec }),
);

/** WATCH, whose keys are checked like those of a read. */
export const watchCommand: TransactionCommand = named('watch');

function named(name: TransactionCommand['name']): TransactionCommand {
  const command = transactionCommands.find((candidate) => candidate.name === name);
  if (command === undefined) throw new Error(`there is no command ${name}`);
  return command;
}
