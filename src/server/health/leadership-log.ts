/** Logs leadership changes with a readable reason, counts them by reason, and tells a watcher. */
import type { Logger } from 'pino';
import { STALLED_ELECTIONS } from '../../raft/election.ts';
import type { Node } from '../../raft/node.ts';
import type { Effect, Event, NodeId, Term } from '../../raft/types.ts';

/** Why a node has lost its leader; `../metrics/table.ts` explains each. */
const REASONS = [
  'handover',
  'unfit',
  'leader_gone',
  'leader_silent',
  'no_majority',
  'disk_stuck',
  'stalled',
  'paused',
  'unknown',
] as const;
export type LossReason = (typeof REASONS)[number];
/** `silentMs`: how long the leader had been out of service when this node noticed. */
type Loss = readonly [reason: LossReason, text: string, silentMs?: number];

/** The most recently logged leader and term. */
interface Leadership {
  readonly leader: NodeId | null;
  readonly term: Term;
}

export class LeadershipLog {
  /**
   * Called when the role, leader or term changes. `wasDeposed`: this node has led, and the others have moved
   * on to a later term without it.
   */
  readonly listeners: Set<(wasDeposed: boolean) => void> = new Set();
  /** Whether this node was transferring leadership before the current step. */
  wasTransferring = false;
  readonly #node: Node;
  readonly #logger: Logger;
  #lastLeader: Leadership;
  /** `null` while a leader is known. */
  #leaderlessSince: number | null;
  /** The most recent long pause of this process, in which it was suspended or its event loop was blocked. */
  #pause = { ms: 0, endedAt: Number.NEGATIVE_INFINITY };
  readonly #changes = new Map<LossReason, number>(REASONS.map((reason) => [reason, 0]));
  /** The term of the most recently lost leader, and why it was lost. */
  #lost: { readonly term: Term; readonly reason: LossReason } | null = null;

  constructor(node: Node, logger: Logger) {
    this.#node = node;
    this.#logger = logger;
    this.#lastLeader = { leader: null, term: node.term };
    this.#leaderlessSince = node.now;
  }

  /** How long this node has known no leader, or 0 if it knows one. */
  get leaderlessMs(): number {
    return this.#leaderlessSince === null ? 0 : this.#node.now - this.#leaderlessSince;
  }

  /** The number of times that the known leader was succeeded by a leader of a later term, by reason. */
  get changes(): ReadonlyMap<string, number> {
    return this.#changes;
  }

  /** Called after this process was paused for `ms`. */
  paused(ms: number, endedAt: number): void {
    this.#pause = { ms, endedAt };
  }

  /** Returns how much of the last `ms` this process was running, as far as its latest pause shows. */
  runningMsOf(ms: number): number {
    const { ms: pausedMs, endedAt } = this.#pause;
    return ms - Math.max(0, Math.min(pausedMs, ms - (this.#node.now - endedAt)));
  }

  /** Called when the role, leader or term changes. `event` is the cause. */
  changed({ role, leader, term }: Extract<Effect, { type: 'leadership' }>, event: Event): void {
    const { now, options } = this.#node;
    const pausedMs = now - this.#pause.endedAt < options.heartbeatMs ? this.#pause.ms : 0;
    // An election attempt changes only the role and the term.
    if (leader === this.#lastLeader.leader) this.#logger.debug({ role, leader, term }, 'election');
    else {
      const [, , silentMs = 0] = leader === null ? lossOf(this.#lastLeader, event, this.#node, pausedMs) : [];
      const unnoticedMs = Math.round(Math.max(silentMs, pausedMs));
      this.#logger.info(
        { role, leader, term, ...(leader === null && { unnoticedMs }) },
        leadershipText(this.#lastLeader, event, this.#node, pausedMs),
      );
    }
    if (leader !== null) this.#leaderlessSince = null;
    else this.#leaderlessSince ??= now;
    this.#count({ leader, term }, event, pausedMs);
    const before = this.#lastLeader;
    // A successor asks for this node's vote before it leads. A node that resumes from a suspension may begin
    // a transfer because its clock looks skewed, but the election is over by then.
    const isTransfer = this.wasTransferring && leader === null;
    const wasDeposed = before.leader === this.#node.id && term > before.term && !isTransfer;
    this.#lastLeader = { leader, term };
    for (const listener of this.listeners) listener(wasDeposed);
  }

  #count({ leader, term }: Leadership, event: Event, pausedMs: number): void {
    if (this.#lastLeader.leader !== null) {
      const [reason] = lossOf(this.#lastLeader, event, this.#node, pausedMs);
      this.#lost = { term: this.#lastLeader.term, reason };
    }
    // If contact with the leader resumes in the same term, leadership never changed.
    if (leader === null || this.#lost === null || term === this.#lost.term) return;
    const { reason } = this.#lost;
    this.#changes.set(reason, (this.#changes.get(reason) ?? 0) + 1);
  }
}

/**
 * Describes a leadership change. `event` is the input that the node has just processed, and `node` its state
 * afterwards. `pausedMs` is the length of a pause of this process that has just ended, in which case a
 * timeout is not the other nodes' fault.
 */
export function leadershipText(before: Leadership, event: Event, node: Node, pausedMs: number = 0): string {
  const { leader, term, id } = node;
  if (leader === null) return `no leader: ${lossOf(before, event, node, pausedMs)[1]}`;
  const after = before.leader === null || before.leader === leader ? '' : `, after ${before.leader}`;
  return `${leader === id ? 'this node' : leader} leads in term ${term}${after}`;
}

function lossOf(before: Leadership, event: Event, node: Node, pausedMs: number): Loss {
  const led = before.leader === node.id;
  const transfer = before.leader !== null && node.unhealthy.has(before.leader) ? 'unfit' : 'handover';
  const silentMs = node.now - node.leaderContact;
  switch (event.type) {
    case 'peerDown':
      return ['leader_gone', `the process of ${event.peer} is gone`];
    case 'tick':
      if (pausedMs > 0) return ['paused', `this process was paused for ${Math.round(pausedMs)} ms`];
      return led
        ? stepDownReason(node)
        : [
            'leader_silent',
            `no message from ${before.leader} for ${since(node, node.leaderContact)}`,
            silentMs,
          ];
    case 'message': {
      const { from, message } = event;
      if (message.type === 'timeoutNow') return [transfer, `${from} transfers leadership to this node`];
      if (message.type === 'voteRequest' && message.transfer)
        return [transfer, `${before.leader} transfers leadership to ${from}`];
      if (message.type === 'voteRequest')
        return ['unknown', `${from} asks for votes in term ${node.term}`, silentMs];
      if (node.term > before.term) return ['unknown', `${from} is in the later term ${node.term}`, silentMs];
      break;
    }
    default:
  }
  return led
    ? ['handover', 'this node steps down because it is no longer a voter']
    : ['unknown', 'an election is in progress'];
}

/** Returns why the leader stepped down voluntarily, which it does when another node may do better. */
function stepDownReason(node: Node): Loss {
  const { persist, options, resignation } = node;
  if (resignation === 'disk')
    return [
      'disk_stuck',
      `the disk of this node has not finished a write for ${since(node, persist.inFlight?.since ?? node.now)}`,
    ];
  if (resignation === 'stalled')
    return [
      'stalled',
      `the voters respond to this node, but no majority has acknowledged its entries for ${STALLED_ELECTIONS * options.electionMs} ms: ` +
        'does the network lose large packets (MTU)?',
    ];
  return [
    'no_majority',
    `no majority of the voters has responded to this node for ${options.electionMs} ms`,
    options.electionMs,
  ];
}

function since({ now }: Node, at: number): string {
  return `${Math.round(now - at)} ms`;
}
