/**
 * The messages of two-phase commit, which runs a request in several shards. The *manager* is the node that
 * has received the request, and keeps nothing on disk. Every shard with one of its slots is a *participant*.
 * One participant is the *coordinator*, whose log holds the decision.
 *
 * ```
 *  manager ── prepare ──▶ every participant    locks the slots, runs the calls and rolls them back
 *          ── decide ───▶ the coordinator      records the decision, and commits there
 *          (the client gets its reply)
 *          ── commit ───▶ the others           run the calls again, with the same results, and unlock
 *          ── forget ───▶ the coordinator      drops the decision
 * ```
 *
 * A participant that stays prepared sends `resolve` to the coordinator. Any message may be lost, delayed or
 * duplicated. Messages are stored in log entries as JSON, since log format 8.
 *
 * `time` is a Lamport timestamp in ms since 1970. A shard's timestamp is the maximum of its log time and of
 * all timestamps that it has received, so cutting every log at one timestamp gives a consistent state. It has
 * no effect on expiry.
 */
import type { Author } from '../author.ts';
import type { Once } from '../replicated/exactly-once.ts';
import type { Ranges } from '../slots/ranges.ts';

/**
 * The argument of `kvorum.prepare`, which is the first call of a transaction. The reply is an array of the
 * {@link Vote} and of the reply that the other calls would get as a transaction of their own.
 */
export interface Prepare {
  /** Unique to one attempt. */
  readonly id: string;
  /** The name of the coordinator shard. */
  readonly coordinator: string;
  /** The coordinator's epoch as the manager knows it. See {@link Resolve}. */
  readonly epoch: number;
  /** The slots to lock in this shard. They include those of all calls and watched keys. */
  readonly slots: Ranges;
  /** Whether to wait for locked slots, instead of voting `conflict`. */
  readonly waits: boolean;
  /** How long the slots may stay locked before the shard sends `resolve`. */
  readonly timeoutMs: number;
  /** The number of an earlier prepare, whose calls are replaced while its locks and time are kept; or 0. */
  readonly replaces: number;
  /** Set only for the coordinator. */
  readonly once: Once | null;
  /** Kept until the commit, which is a node's request, and may follow a backup that has the prepare. */
  readonly author?: Author | undefined;
}

export type Vote =
  /**
   * The slots are locked, even if the calls were not run because of a watch, a precondition or the memory
   * limit. `number` identifies this prepare within the shard.
   */
  | { readonly kind: 'prepared'; readonly number: number; readonly time: number }
  /** A slot is locked or not owned, or the prepare to replace is gone. */
  | { readonly kind: 'conflict' }
  /** The coordinator's epoch is higher. */
  | { readonly kind: 'stale'; readonly epoch: number }
  /**
   * The idempotent write has run before, or must not run. The second element of the reply is the stored
   * reply or the error.
   */
  | { readonly kind: 'finished'; readonly isRepeated: boolean };

/** The number of each participant's last prepare, by the shard's name. */
export type PrepareNumbers = Readonly<Record<string, number>>;

export interface Decide {
  readonly type: 'decide';
  readonly id: string;
  readonly numbers: PrepareNumbers;
  /**
   * False if the request changes nothing. No decision is recorded then, and the manager aborts the other
   * participants; success still proves that all slots were locked at the same time.
   */
  readonly applies: boolean;
  readonly time: number;
  /** The encoded reply to store for an idempotent write; null if it is too long, or not needed. */
  readonly reply: string | null;
}

/** Commits the prepare with this number. A prepare with the same id and another number is aborted. */
export interface Commit {
  readonly type: 'commit';
  readonly id: string;
  readonly number: number;
  readonly time: number;
}

/** Safe only if `decide` was never sent, or if the coordinator has reported that there is no decision. */
export interface Abort {
  readonly type: 'abort';
  readonly id: string;
}

/**
 * Asks the coordinator for the decision. If there is none, it ensures that there will be none: it aborts its
 * own prepare, and raises its epoch above `epoch` so that a delayed or duplicated one will be rejected.
 */
export interface Resolve {
  readonly type: 'resolve';
  readonly id: string;
  readonly epoch: number;
}

/** Drops decisions that every participant has committed. */
export interface Forget {
  readonly type: 'forget';
  readonly ids: readonly string[];
  readonly time: number;
}

/** The argument of `kvorum.transaction`. */
export type Message = Decide | Commit | Abort | Resolve | Forget;

export interface Decision {
  readonly numbers: PrepareNumbers;
  readonly time: number;
}

/** The reply to each type of message. */
export interface Results {
  /** Null if the coordinator has neither the prepare nor the decision, or has aborted the prepare now. */
  decide: { readonly time: number } | null;
  commit: { readonly time: number };
  abort: null;
  resolve: Decision | null;
  forget: null;
}
