/**
 * Predicts the size of a reply from the applied data, to decide how many requests of a client may run
 * together. The estimate of a command's time cannot serve: it is zero for a GET of any size.
 */
import { type Call, isPop, keysOf, mayWait } from './command.ts';
import { estimatedSteps, wholeValues } from './estimate.ts';
import type { Keyspace } from './keyspace/keyspace.ts';
import type { StateMachine } from './state-machine.ts';
import type { Collection } from './types/collection.ts';
import { Hash } from './types/hash.ts';
import { isString } from './types/value.ts';

/** Values up to this size count in full. A reply may hold much or little of a larger one. */
const SMALL_VALUE_BYTES = 1024;
/** A read that takes more steps counts as large. */
const TRIAL_STEPS_MAX = 300_000;
/**
 * Pops may meet the largest elements first. A blocking pop counts this share of its collection, up to the
 * limit, because its client has not asked for a batch.
 */
const BLOCKING_POP = { share: 1 / 32, bytesMax: 64 * 1024 } as const;

/** Returns null for a write whose reply holds no stored data, as far as its row shows. */
export function expectedReplyBytes(store: StateMachine, call: Call, database: number): number | null {
  const { command, args } = call;
  if (command.write) return isPop(command) ? poppedBytes(store.databases.at(database), call) : null;
  const keyspace = store.databases.at(database);
  const steps = estimatedSteps(command, args, keyspace);
  if (command.group === 'scripting') return steps;
  const bound = Math.max(steps, wholeValues(command, args, keyspace));
  return bound <= SMALL_VALUE_BYTES ? bound : store.measureRead(call, database, TRIAL_STEPS_MAX);
}

function poppedBytes(keyspace: Keyspace, { command, args }: Call): number {
  for (const key of keysOf(command, args)) {
    const value = keyspace.peek(key)?.value;
    if (value === undefined) continue;
    if (isString(value)) return value.length;
    const { share, bytesMax } = BLOCKING_POP;
    const least = mayWait(command, args) ? Math.min(share * value.bytes, bytesMax) : 0;
    return Math.ceil(Math.max(least, value.bytes / Math.max(1, elementCount(value))));
  }
  return 0;
}

/** Includes expired hash fields, as the value's `bytes` does. */
function elementCount(value: Collection): number {
  if (value instanceof Hash) return value.size(0);
  return 'size' in value && typeof value.size === 'number' ? value.size : 1;
}

/** Returns about how many bytes a write may add to a value: its arguments, or what it copies or generates. */
export function addedBytes(store: StateMachine, { command, args }: Call, database: number): number {
  let bytes = 0;
  for (let at = 2; at < args.length; at++) bytes += (args[at] as string).length;
  const padded = command.paddedLength?.(args) ?? 0;
  if (padded > 0)
    return bytes + Math.max(0, Math.ceil(padded) - wholeValues(command, args, store.databases.at(database)));
  if (command.estimate === undefined || command.group === 'scripting' || command.keySpecs.length < 2)
    return bytes;
  return bytes + estimatedSteps(command, args, store.databases.at(database));
}
