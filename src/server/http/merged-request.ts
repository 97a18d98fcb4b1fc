/**
 * Serves the calls that `connect()` has merged. They arrive as one command (`common/frame.ts`), so that they
 * can share a request, and run as a transaction (`store/merged-calls.ts`).
 */
import { MERGED_COMMAND, MERGED_COMMANDS_MAX, splitMerged } from '../../common/frame.ts';
import type { Call } from '../../store/command.ts';
import { keepsReply } from '../../store/encoding/logged.ts';
import { FORMAT_OF } from '../../store/entry-format.ts';
import { hasKeys } from '../../store/key-specs.ts';
import { END_OF_MERGED } from '../../store/merged-calls.ts';
import { Footprint, footprintOf, SEVERAL_SLOTS } from '../../store/slots/footprint.ts';
import { resolve } from '../commands/table.ts';
import { type Caller, checkPermissions } from './admission.ts';
import { invalidRequest } from './errors.ts';
import { show } from './submission.ts';

const footprint = new Footprint();

/** Returns the calls of the transaction, or throws if the client has to send them one by one. */
export function admitMerged(caller: Caller, merged: readonly string[], key: string | null): Call[] {
  const commands = splitMerged(merged);
  if (commands === null)
    throw invalidRequest(
      `${MERGED_COMMAND} takes 1 to ${MERGED_COMMANDS_MAX} commands, each after its length`,
    );
  if (key === null) throw invalidRequest(`${MERGED_COMMAND} needs an Idempotency-Key`);
  const calls = commands.map(callOf);
  if (!keepsReply(calls, FORMAT_OF.mergedCalls))
    throw invalidRequest(`${MERGED_COMMAND} takes only commands whose replies can be stored`);
  // A transaction across shards stores no more than one reply's worth.
  if (spansSlots(caller, calls))
    throw invalidRequest(`with several shards, the keys of ${MERGED_COMMAND} must be in one slot`);
  for (const { command, args } of calls) checkPermissions(caller, command, args);
  for (const { command, args } of calls) show(caller, command, args);
  calls.push(END_OF_MERGED);
  return calls;
}

function callOf(args: readonly string[]): Call {
  const command = resolve(args);
  if (typeof command === 'string') throw invalidRequest(command);
  if (command.kind !== 'data' || !isOnKeys(command))
    throw invalidRequest(`${MERGED_COMMAND} takes only commands on keys: ${command.name}`);
  return { command, args };
}

function isOnKeys(command: Call['command']): boolean {
  return hasKeys(command) && !command.flags.includes('no_multi');
}

export function canMerge(call: Call): boolean {
  return isOnKeys(call.command) && keepsReply([call], FORMAT_OF.mergedCalls);
}

/** Whether the calls use several slots of a cluster with shards. */
export function spansSlots({ shards }: Caller, calls: readonly Call[]): boolean {
  if (shards?.isSharded !== true) return false;
  return footprintOf({ kind: 'transaction', calls, watches: [] }, footprint).slot === SEVERAL_SLOTS;
}
