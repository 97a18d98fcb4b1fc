/** Test fixture: a shard that owns all slots, and receives the messages of two-phase commit. */
import type { Call, Watch } from '../command.ts';
import { FORMAT_MAX } from '../entry-format.ts';
import { joined, type Ranges } from '../slots/ranges.ts';
import { keySlot } from '../slots/slot.ts';
import { callOfMessage, callOfPrepare } from '../commands/two-phase-commit.ts';
import type { Message, Prepare, Vote } from '../transactions/messages.ts';
import { Harness, type Reply } from './harness.ts';
import { change, MAIN, OTHER } from './moving.ts';

export function newShard(format: number = FORMAT_MAX): Harness {
  const shard = new Harness(format);
  shard.run('config', 'set', 'cross-slot-requests', 'no');
  change(shard, { type: 'add', own: MAIN, added: OTHER });
  return shard;
}

export function slotsOfKeys(...keys: string[]): Ranges {
  return joined(keys.map((key) => [keySlot(key), keySlot(key)]));
}

/**
 * By default: the transaction `t`, which locks the slots of `{a}` and `{b}`, and has the shard as
 * coordinator.
 */
export function prepareCall(fields: Partial<Prepare> = {}): Call {
  const defaults = { id: 't', coordinator: MAIN.name, epoch: 0, waits: false, timeoutMs: 2000, replaces: 0 };
  return callOfPrepare({ ...defaults, slots: slotsOfKeys('a', 'b'), once: null, ...fields });
}

/** Throws a plain error reply. */
export function prepare(
  shard: Harness,
  calls: readonly Call[],
  fields: Partial<Prepare> = {},
  watches: readonly Watch[] = [],
): { vote: Vote; reply: Reply } {
  const result = shard.transaction([prepareCall(fields), ...calls], watches);
  if (result instanceof Error) throw result;
  const [vote, reply] = result as [string, Reply];
  return { vote: JSON.parse(vote) as Vote, reply };
}

/** Returns the result. Throws an error reply. */
export function send(shard: Harness, message: Message): unknown {
  const reply = shard.write(callOfMessage(message));
  if (reply instanceof Error) throw reply;
  return JSON.parse(reply as string);
}

export function numberOf(shard: Harness, id = 't'): number {
  return shard.store.shard.transactions.prepared.get(id)?.number ?? 0;
}

export function commit(shard: Harness, id = 't'): void {
  send(shard, { type: 'commit', id, number: numberOf(shard, id), time: 0 });
}
