/**
 * State of a node. Fields that only one role has live inside that role, so that a follower cannot touch a
 * leader's progress. Progress is a union in the same way.
 */
import type { Log } from './log.ts';
import type { Random } from './random.ts';
import {
  type Configuration,
  type Effect,
  type HardState,
  type Index,
  type Member,
  type Message,
  type NodeId,
  type Outbound,
  type SnapshotMeta,
  type Term,
} from './types.ts';

/** Limits of the core, configurable so that tests can make them small. */
export interface Limits {
  /** Payload of one append message, at least one entry. */
  readonly appendBytes: number;
  /** Appends sent to a follower and not yet answered. */
  readonly windowMessages: number;
  readonly windowBytes: number;
  /** Own entries appended and not yet committed. Beyond this limit proposals are rejected as `busy`. */
  readonly uncommittedBytes: number;
  /** Applied and durable entries kept in memory for followers that are slightly behind. */
  readonly cacheBytes: number;
  /** Entries applied between two disk reads while a restarted node catches up. */
  readonly applyBytes: number;
  /** Reads waiting for a round. Beyond this limit reads are rejected as `busy`. */
  readonly waitingReads: number;
}

export const DEFAULT_LIMITS: Limits = {
  appendBytes: 1024 * 1024,
  windowMessages: 8,
  windowBytes: 4 * 1024 * 1024,
  uncommittedBytes: 64 * 1024 * 1024,
  cacheBytes: 16 * 1024 * 1024,
  applyBytes: 4 * 1024 * 1024,
  waitingReads: 65_536,
};

export interface NodeOptions {
  readonly id: NodeId;
  /** Time between heartbeats in ms. */
  readonly heartbeatMs: number;
  /** Shortest election timeout in ms; the timeout is random in [electionMs, 2 × electionMs). */
  readonly electionMs: number;
  readonly seed: number;
  readonly limits?: Partial<Limits>;
}

/** How a leader sees one other member (thesis 10.2.1; the three states are etcd's). */
export interface Progress {
  /** Last entry known to be durable on the member and equal to the leader's log. */
  match: Index;
  /** The next entry to send. */
  next: Index;
  /** When this leader began to wait for the member: at its election, or when the member was added. */
  readonly since: number;
  /** When the member last answered in this term; -Infinity before the first answer. */
  lastContact: number;
  /**
   * When the member last acknowledged entries as durable, or had none left to acknowledge; -Infinity before.
   */
  acknowledgedAt: number;
  /**
   * When `match` last rose or the window last began to fill: older than a heartbeat means something was lost.
   */
  movedAt: number;
  /** Since when sent entries have waited for `match` to rise; `null` when none are on their way. */
  waitsSince: number | null;
  /** Newest read round that the member confirmed. */
  round: number;
  /** The disk read under way for this member. */
  reading: number | null;
  /** The member reports that it is recovering, so it casts no vote. */
  recovering: boolean;
  state: ProgressState;
}

/**
 * Assumed minimum speed of network and disk, 5 MB/s. Large entries get time accordingly before they count as
 * lost or the disk as stuck.
 */
export const BYTES_PER_MS_MIN = 5_000;

/**
 * Why a leader steps down. `silence`: no majority answers. `disk`: its disk is stuck. `stalled`: its entries
 * do not arrive.
 */
export type Resignation = 'silence' | 'disk' | 'stalled';

/** Failed elections multiply the election timeout by at most this factor. */
const ELECTION_GROWTH_MAX = 8;

export type ProgressState =
  /** The match index is unknown: one append at a time, to find it. */
  | {
      readonly name: 'probe';
      waiting: boolean /** Not sent again before, unless it is known to be lost. */;
      retryAt: number;
    }
  /** Appends are sent ahead of their answers, within the window. */
  | {
      readonly name: 'replicate';
      readonly inFlight: { readonly last: Index; readonly bytes: number }[];
      bytes: number;
    }
  /**
   * The entries that the member needs are compacted, so it fetches a snapshot. No entries are sent meanwhile.
   */
  | {
      readonly name: 'snapshot';
      readonly snapshot: SnapshotMeta;
      resendAt: number;
      /**
       * The member reports that it is fetching. It is offered no newer snapshot then: the transfer would
       * start again, and never end where a transfer takes longer than the time between two snapshots.
       */
      fetching: boolean;
    };

/** A read that waits for its round, from this node's own driver or from a follower. */
export interface PendingRead {
  readonly id: number;
  /** `null`: this node's own. */
  readonly from: NodeId | null;
}

/** Reads that may run once `index` is applied; given up at `deadline`. */
export interface ConfirmedRead {
  readonly index: Index;
  readonly ids: number[];
  readonly deadline: number;
}

/** Reads of a leader (thesis 6.4): one round at a time, shared by all that arrived before it started. */
export interface ReadRounds {
  /** Number of the newest round started. */
  round: number;
  /** The round under way and the commit index when it started. */
  current: { readonly round: number; readonly index: Index; readonly reads: readonly PendingRead[] } | null;
  waiting: PendingRead[];
}

/**
 * Why leadership is handed over. `requested`: `transferEnded` answers the request. `removed`: the leader is
 * no member any more and steps down in any case. `unfit`: the leader has trouble and goes on if the successor
 * does not take over.
 */
export type TransferReason = 'requested' | 'removed' | 'unfit';

export interface Transfer {
  readonly to: NodeId;
  readonly deadline: number;
  readonly reason: TransferReason;
  sent: boolean;
}

/** Earlier ends of the log, by which a learner counts as caught up; see `membership.ts`. */
export interface Pace {
  /** When `latest` was noted; `earlier` was noted half an election timeout before. */
  at: number;
  earlier: Index;
  latest: Index;
}

/** Progress of a recovering follower with the leader that it asked; see `recovery.ts`. */
export interface Recovery {
  readonly term: Term;
  readonly leader: NodeId;
  /** Id of the `recoveryRequest`. */
  readonly id: number;
  askedAt: number;
  /** `matched` at the time of `askedAt`. */
  askedAtMatch: Index;
  /** Last entry that the follower needs; `null` until the leader has answered. */
  through: Index | null;
  /** Entries up to here equal the leader's; they may be on their way to the disk. */
  matched: Index;
}

export interface Leader {
  readonly name: 'leader';
  readonly progress: Map<NodeId, Progress>;
  /**
   * This term's first entry. Reads wait until this entry is committed, and no older entry is committed by
   * counting.
   */
  readonly noopIndex: Index;
  /** Bytes of own entries behind `noopIndex` that are not committed. */
  uncommittedBytes: number;
  heartbeatAt: number;
  /** When this leadership began. Silence proves nothing before one election timeout has passed. */
  readonly since: number;
  readonly reads: ReadRounds;
  transfer: Transfer | null;
  /** Earliest time at which an unfit leader tries to hand over. */
  handOverAt: number;
  /** Id of the membership request to answer. A change may be under way without a request. */
  membershipRequest: number | null;
  pace: Pace;
}

export type Role =
  | { readonly name: 'follower' }
  | { readonly name: 'preCandidate'; readonly votes: Map<NodeId, boolean> }
  | { readonly name: 'candidate'; readonly votes: Map<NodeId, boolean> }
  | Leader;

/** Disk work, waiting and under way. */
export interface PersistState {
  sequence: number;
  /**
   * `through` shrinks when entries of the write under way are truncated: the late ack of an overwritten entry
   * is void.
   */
  inFlight: {
    readonly sequence: number;
    through: Index;
    readonly hardState: HardState;
    readonly snapshot: SnapshotMeta | null;
    readonly since: number;
    /** Size of the entries. */
    readonly bytes: number;
  } | null;
  /** First entry not yet handed out. */
  unsavedFrom: Index;
  hardStateDirty: boolean;
  snapshot: SnapshotMeta | null;
  replies: Outbound[];
}

export interface Node {
  readonly options: NodeOptions;
  readonly id: NodeId;
  readonly limits: Limits;
  readonly random: Random;
  readonly log: Log;
  now: number;
  term: Term;
  vote: NodeId | null;
  /** See {@link HardState}. */
  recovering: boolean;
  recovery: Recovery | null;
  /**
   * Id of the next `recoveryRequest`. Starts at a random number, for the reason given at
   * {@link Node.nextForwardedRead}.
   */
  nextRecovery: number;
  /** Disk space is running out, by the last tick: a leader rejects proposals. */
  diskLow: boolean;
  /** Members that should not lead, as the last `fitness` event named them; this node may be one. */
  unfit: ReadonlySet<NodeId>;
  /** The hard state on disk. */
  durableHardState: HardState;
  role: Role;
  leader: NodeId | null;
  /**
   * When a leader was last heard from, or this node last led: voters stick to a leader for an election
   * timeout.
   */
  leaderContact: number;
  /**
   * This node has just started, or the leader's process is known to be gone: request pre-votes at the
   * heartbeat interval until a leader is heard or an election begins. A live leader is not disturbed.
   */
  leaderGone: boolean;
  /** The last term in which this node refused a pre-vote only because its own log is newer. */
  refusedOlderIn: Term | null;
  /** The leader that this node followed last. */
  lastLeader: NodeId | null;
  /** Elections in which this node stood or voted since it last knew a leader. */
  elections: number;
  /** Why this node last gave up its leadership by itself. */
  resignation: Resignation | null;
  electionDeadline: number;
  commitIndex: Index;
  /** Entries up to here were handed to the state machine. */
  appliedIndex: Index;
  /** No later entry is handed to the state machine. Infinity unless the driver sets a limit. */
  applyLimit: number;
  /** Entries up to here are on this node's disk and are part of the log. */
  durableIndex: Index;
  readonly persist: PersistState;
  /**
   * A snapshot that replaces the state machine: first durable, then restored; nothing is applied meanwhile.
   */
  restoring: { readonly snapshot: SnapshotMeta; durable: boolean } | null;
  /** The restore under way; a newer snapshot waits until it is done. */
  restoreInFlight: Index | null;
  /** The snapshot being fetched and from whom. */
  fetching: { readonly from: NodeId; readonly snapshot: SnapshotMeta } | null;
  /** The disk read for applying under way. */
  applyReading: number | null;
  nextReadLogId: number;
  /** Oldest first. */
  confirmedReads: ConfirmedRead[];
  /** This follower's own reads that wait for the leader's answer, by their id on the wire. */
  readonly forwardedReads: Map<number, { readonly id: number; readonly deadline: number }>;
  /**
   * Id of the next forwarded read. Starts at a random number, so that a late answer to a read from before a
   * restart is not taken for the answer to a new read. The late answer names an index from before the new
   * read began.
   */
  nextForwardedRead: number;
  /** What `leadership` and `configuration` last reported. */
  reported: {
    role: Role['name'];
    leader: NodeId | null;
    term: Term;
    configuration: Configuration;
    leaving: readonly Member[];
  };
  effects: Effect[];
}

/** Queues a message to go out at once. Only for messages that need no durability. */
export function send(node: Node, to: NodeId, message: Message): void {
  node.effects.push({ type: 'send', to, message });
}

/** Queues a message that may leave only when everything known so far is on disk. */
export function sendWhenDurable(node: Node, to: NodeId, message: Message): void {
  const { persist } = node;
  const clean =
    persist.inFlight === null &&
    !persist.hardStateDirty &&
    persist.snapshot === null &&
    persist.replies.length === 0 &&
    persist.unsavedFrom > node.log.lastIndex;
  if (clean) send(node, to, message);
  else persist.replies.push({ to, message });
}

/** Enters a term, with or without a vote. Both are durable before any message that depends on them leaves. */
export function setHardState(node: Node, term: Term, vote: NodeId | null): void {
  if (node.term === term && node.vote === vote) return;
  node.term = term;
  node.vote = vote;
  node.persist.hardStateDirty = true;
}

/** Enters or leaves recovery, during which this node grants no vote. Durable before the next vote. */
export function setRecovering(node: Node, recovering: boolean): void {
  if (node.recovering === recovering) return;
  node.recovering = recovering;
  node.persist.hardStateDirty = true;
}

/**
 * Draws the next election timeout. The timeout grows after elections without a winner, which may have been
 * too short for these disks and links.
 */
export function resetElectionDeadline(node: Node): void {
  const { heartbeatMs, electionMs } = node.options;
  const growth = Math.min(Math.max(1, node.elections), ELECTION_GROWTH_MAX);
  const base = node.leaderGone ? heartbeatMs : growth * electionMs;
  node.electionDeadline = node.now + node.random.between(base, 2 * base);
}
