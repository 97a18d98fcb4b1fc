/** Plans written by hand, for the scripted tests of two-phase commit. */
import { expect } from 'vitest';
import { writeOutcome } from '../../../src/server/testing/requests.ts';
import { type Client, NODE_CLIENT, type Request } from '../../../src/server/engine/request.ts';
import type { Piece, Plan } from '../../../src/server/transactions/plan.ts';
import { encode } from '../../../src/server/transactions/split-replies.ts';
import { keysOf, type Watch } from '../../../src/store/command.ts';
import type { Once } from '../../../src/store/replicated/exactly-once.ts';
import { keySlot } from '../../../src/store/slots/slot.ts';
import { callOf } from '../../../src/store/table.ts';
import { Recorder } from '../../../src/store/testing/harness.ts';
import type { SimNode } from './node.ts';
import { HIGH, LOW, type Story } from './scripted.ts';

/** A key of `main`, which is the coordinator, and a key of `s2`. The shard `s3` has no slots. */
export const A: string = `${LOW}a`;
export const B: string = `${HIGH}b`;
export const KEYED: Once = { kind: 'key', key: 'transfer', fingerprint: 'f' };

export function piece(call: string | readonly string[], database = 0): Piece {
  const { command, args } = callOf(typeof call === 'string' ? call.split(' ') : call);
  return { command, args, database, slot: keySlot(keysOf(command, args)[0]!) };
}

/** Tries each list in turn, and replies with an array of the last list's replies. */
export function planOf(lists: readonly (readonly Piece[])[], watches: readonly Watch[] = []): Plan {
  const pieces = lists.flat();
  const writes = pieces.some(({ command }) => command.write);
  return {
    slots: [...new Set(pieces.map(({ slot }) => slot))],
    watches,
    isVersionedRead: !writes,
    *steps() {
      let replies: readonly Uint8Array[] = [];
      for (const list of lists) replies = yield list;
      const head = encode((reply) => reply.array(replies.length));
      return { reply: Buffer.concat([head, ...replies]), applies: writes };
    },
  };
}

export const multi = (...calls: string[]): Plan => planOf([calls.map((call) => piece(call))]);
export const INCREMENT: Plan = multi(`incr ${A}`, `incr ${B}`);
export const READ: Plan = multi(`get ${A}`, `get ${B}`);

/** Resolves to the reply, to `-` and the text of an error, to `-refused`, or to `-crashed`. */
export async function run(
  node: SimNode,
  plan: Plan,
  once: Once | null = null,
  repeated: () => void = () => {},
): Promise<unknown> {
  const recorder = new Recorder();
  const client: Client = {
    ...NODE_CLIENT,
    reply: recorder,
    identity: { ...NODE_CLIENT.identity, userName: 'default' },
  };
  const request: Request = { kind: 'transaction', client, calls: [], watches: [], once };
  const outcome = await node.unlessCrashed(node.shards.transactions.run(plan, request));
  if (outcome === null || outcome.kind === 'notRun') return outcome === null ? '-crashed' : '-refused';
  if (outcome.kind === 'replied' && outcome.repeated) repeated();
  writeOutcome(request, outcome);
  expect(recorder.replies).toHaveLength(1);
  const [reply] = recorder.replies;
  return reply instanceof Error ? `-${reply.message}` : reply;
}

/** Waits until no shard has a prepare or a decision. */
export async function finished({ world }: Story): Promise<void> {
  const isBusy = (): boolean =>
    world.groups.some(
      ({ witness: { shard } }) => shard.transactions.size + shard.transactions.decisions.size,
    );
  while (isBusy()) await world.time.sleep(20);
}

export async function counters(story: Story): Promise<number[]> {
  return (await story.send('s3', `get ${A}`, `get ${B}`)).map(Number);
}
