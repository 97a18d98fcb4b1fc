/**
 * Combines the pipelined commands of one client into a request across shards. Run one after another, they
 * would take a commit or a round trip at every change of shard. Combined, they take effect at one point in
 * time, so no other client can see them out of order.
 */
import { mayBeSlow } from '../../../store/estimate.ts';
import { hasPrecondition } from '../../access/permission.ts';
import { type CommandRequest, type Request, sizeOf } from '../../engine/request.ts';
import type { Piece, Plan } from '../../transactions/plan.ts';
import { isVersionedCall } from '../../transactions/planner.ts';
import { mayWait } from '../../../store/command.ts';
import { Footprint, footprintOf } from '../../../store/slots/footprint.ts';

const footprint = new Footprint();

/** Limits the number of slots that a group locks. */
const COMMANDS_MAX = 256;
/** If a shard's replies are longer, they are not fetched, and the commands run shard by shard. */
export const GROUP_REPLY_BYTES_MAX: number = 1024 * 1024;
/** Limits the reads that are repeated in that case. */
const READS_MAX = 64;
const BYTES_MAX = 1024 * 1024;
/** A group is worthwhile only if it replaces more batches than these, which take about as long. */
const BATCHES_PER_WRITE_GROUP = 4;
const BATCHES_PER_READ_GROUP = 2;

export interface Group {
  /** Its reply is the replies of the commands, one after another. */
  readonly plan: Plan;
  readonly requests: readonly Request[];
}

export interface GroupOptions {
  readonly ownerOf: (slot: number) => string;
  /** The preferred coordinator. If it is this node's shard, a partition leaves no slot locked there. */
  readonly ownShard: string;
  /** If false, only reads that need no locks are combined. */
  readonly mayLock: boolean;
}

/** Returns the requests at the head of the queue that are worth combining, or null. */
export function groupOf(queue: readonly Request[], options: GroupOptions): Group | null {
  const { ownerOf, ownShard, mayLock } = options;
  if (queue.length <= BATCHES_PER_READ_GROUP) return null;
  const pieces = piecesOf(queue, mayLock);
  const writes = pieces.some(({ command }) => command.write);
  if (!writes && !pieces.every(isVersionedCall)) return groupOf(queue, { ...options, mayLock: false });
  const shards = pieces.map(({ slot }) => ownerOf(slot));
  const batches = shards.filter((shard, at) => shard !== shards[at - 1]).length;
  if (batches <= (writes ? BATCHES_PER_WRITE_GROUP : BATCHES_PER_READ_GROUP)) return null;
  const first = pieces[Math.max(0, shards.indexOf(ownShard))] as Piece;
  const plan: Plan = {
    slots: [...new Set([first, ...pieces].map(({ slot }) => slot))],
    watches: [],
    isVersionedRead: !writes,
    *steps() {
      return { reply: Buffer.concat(yield pieces), applies: writes };
    },
  };
  return { plan, requests: queue.slice(0, pieces.length) };
}

/** Returns the longest prefix of the queue that can run as one transaction. */
function piecesOf(queue: readonly Request[], mayLock: boolean): Piece[] {
  const pieces: Piece[] = [];
  let [reads, bytes] = [0, 0];
  for (const request of queue) {
    if (request.kind !== 'command' || !(mayLock ? isCombinable(request) : isLockFree(request))) break;
    const { command, args, database = 0 } = request;
    const { slot } = footprintOf(request, footprint);
    if (slot < 0 || pieces.length === COMMANDS_MAX || (bytes += sizeOf(request)) > BYTES_MAX) break;
    if (!command.write && ++reads > READS_MAX) break;
    pieces.push({ command, args, slot, database });
  }
  return pieces;
}

/**
 * Whether the command has the same effect in a transaction as on its own, and none on the other commands. A
 * group runs without a break, so it must hold no slow command.
 */
function isCombinable(request: CommandRequest): boolean {
  const { command, args, once, waits } = request;
  if (once !== null || waits !== undefined || mayWait(command, args) || hasPrecondition(request))
    return false;
  return !mayBeSlow(request) && command.ofUser !== true && command.group !== 'pubsub';
}

function isLockFree(request: CommandRequest): boolean {
  return isVersionedCall(request) && isCombinable(request);
}
