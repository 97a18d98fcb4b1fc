/**
 * Checks a history of lock operations (`history.ts`) against the guarantees in {@link RULES}. It shares no
 * code with `src`, and reports only what no timing of the requests can explain.
 *
 * A client *relies* on a lock from the reply with its token until its signal aborts or it starts to release
 * the lock. It relies on its place in the queue in the same way. A paused client relies on nothing, but must
 * have given up a lost lock by the end of its pause.
 */
import type { LockEvent, PauseEvent, RequestEvent, StateEvent, WriteEvent } from './history.ts';

export const RULES = {
  limit: 'a lock has no more holders than its limit',
  token: 'tokens always increase',
  order: 'waiters are served in order',
  guard: 'no guarded write succeeds with a stale token',
  signal: "a client's signal aborts before it loses its lock",
} as const;

export type Rule = keyof typeof RULES;

export interface Violation {
  readonly rule: Rule;
  readonly evidence: string;
}

/** How often the history put the rules to the test. */
export interface LockCounts {
  grants: number;
  /** Grants to a client that is known to have waited in the queue. */
  handoffs: number;
  /** Pairs of waiters whose order is known, and that were both served. */
  orderedPairs: number;
  /** Grants that ended although their client had not started to release them. */
  expiries: number;
  /** Those of the expiries whose client was running, so that its signal had to abort first. */
  timelyAborts: number;
  acceptedWrites: number;
  rejectedWrites: number;
}

export interface LockVerdict {
  readonly violations: readonly Violation[];
  readonly counts: Readonly<LockCounts>;
}

/** The times of events that did not happen are infinite. */
interface Attempt extends RequestEvent {
  token: number | null;
  queuedAt: number;
  /** When the client stopped relying on its place in the queue. */
  waitEndedAt: number;
  grantedAt: number;
  /** When the client stopped relying on its grant. */
  holdEndedAt: number;
  releasingAt: number;
  /** The cluster had ended the grant by this time. */
  lostAt: number;
  readonly writes: WriteEvent[];
}

type Granted = Attempt & { token: number };

/** The events may be in any order, except that those of one attempt must be in the order of their times. */
export function checkLocks(events: readonly LockEvent[]): LockVerdict {
  const verdict = new Verdict();
  const pauses = Map.groupBy(
    events.filter((event) => event.type === 'paused').toSorted((a, b) => a.at - b.at),
    ({ client }) => client,
  );
  const states = Map.groupBy(
    events.filter((event) => event.type === 'state').toSorted((a, b) => a.sentAt - b.sentAt),
    ({ lock }) => lock,
  );
  for (const [lock, attempts] of Map.groupBy(attemptsOf(events, verdict), (attempt) => attempt.lock))
    new LockCheck(attempts, states.get(lock) ?? [], pauses, verdict).run();
  return { violations: verdict.violations, counts: verdict.counts };
}

export function describeViolation({ rule, evidence }: Violation): string {
  return `violated: ${RULES[rule]}: ${evidence}`;
}

class Verdict {
  readonly violations: Violation[] = [];
  readonly counts: LockCounts = {
    grants: 0,
    handoffs: 0,
    orderedPairs: 0,
    expiries: 0,
    timelyAborts: 0,
    acceptedWrites: 0,
    rejectedWrites: 0,
  };

  report(rule: Rule, what: string, ...attempts: readonly Attempt[]): void {
    this.violations.push({ rule, evidence: [what, ...attempts.map(describeAttempt)].join('\n  ') });
  }
}

function describeAttempt(attempt: Attempt): string {
  const times = {
    requested: attempt.at,
    queued: attempt.queuedAt,
    granted: attempt.grantedAt,
    'given up': attempt.token === null ? attempt.waitEndedAt : attempt.holdEndedAt,
    'lost by': attempt.lostAt,
  };
  const known = Object.entries(times).filter(([, at]) => at !== Infinity);
  const story = known.map(([what, at]) => `${what} ${at.toFixed(2)}`).join(', ');
  return `${attempt.attempt} on ${attempt.lock}, lease ${attempt.lease}, token ${attempt.token}: ${story}`;
}

/** Returns the attempts in the order of their requests. */
function attemptsOf(events: readonly LockEvent[], verdict: Verdict): Attempt[] {
  const attempts = new Map<string, Attempt>();
  for (const event of events) {
    if (event.type === 'state' || event.type === 'paused') continue;
    if (event.type === 'request') {
      attempts.set(event.attempt, {
        ...event,
        token: null,
        queuedAt: Infinity,
        waitEndedAt: event.waitsUntil ?? Infinity,
        grantedAt: Infinity,
        holdEndedAt: Infinity,
        releasingAt: Infinity,
        lostAt: Infinity,
        writes: [],
      });
      continue;
    }
    const { at } = event;
    const attempt = attempts.get(event.attempt);
    if (attempt === undefined) throw new Error(`the history has no request for ${event.attempt}`);
    switch (event.type) {
      case 'queued':
        attempt.queuedAt = Math.min(attempt.queuedAt, at);
        break;
      case 'granted':
        if (attempt.token !== null && attempt.token !== event.token)
          verdict.report('token', `a retry returned token ${event.token}`, attempt);
        attempt.token ??= event.token;
        attempt.grantedAt = Math.min(attempt.grantedAt, at);
        attempt.holdEndedAt = Math.min(attempt.holdEndedAt, attempt.releasingAt);
        break;
      case 'aborted':
      case 'releasing':
        attempt.waitEndedAt = Math.min(attempt.waitEndedAt, at);
        if (attempt.token !== null) attempt.holdEndedAt = Math.min(attempt.holdEndedAt, at);
        if (event.type === 'releasing') attempt.releasingAt = Math.min(attempt.releasingAt, at);
        break;
      case 'released':
        attempt.lostAt = Math.min(attempt.lostAt, at);
        break;
      case 'write':
        attempt.writes.push(event);
        if (event.sequence === null) attempt.lostAt = Math.min(attempt.lostAt, at);
        break;
    }
  }
  return [...attempts.values()].sort((a, b) => a.at - b.at);
}

/** Returns the position of the first item that satisfies `holds`, which all later items satisfy too. */
function firstWhere<Item>(items: readonly Item[], holds: (item: Item) => boolean): number {
  let [low, high] = [0, items.length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (holds(items[middle]!)) high = middle;
    else low = middle + 1;
  }
  return low;
}

/**
 * Returns a function that finds, among the items that were known before a time, the one with the highest
 * token.
 */
function highestBefore<Item extends { readonly token: number }>(
  items: readonly Item[],
  knownAt: (item: Item) => number,
): (time: number) => Item | undefined {
  const records: Item[] = [];
  for (const item of items.filter((one) => knownAt(one) < Infinity).sort((a, b) => knownAt(a) - knownAt(b)))
    if (item.token > (records.at(-1)?.token ?? -Infinity)) records.push(item);
  return (time) => records[firstWhere(records, (item) => knownAt(item) >= time) - 1];
}

/** The checks of one lock. */
class LockCheck {
  readonly #attempts: readonly Attempt[];
  /** In the order of their tokens. */
  readonly #granted: readonly Granted[];
  readonly #states: readonly StateEvent[];
  readonly #pauses: ReadonlyMap<string, readonly PauseEvent[]>;
  readonly #verdict: Verdict;
  readonly #limit: number;
  /** By token: when a read first showed it. */
  readonly #seenAt = new Map<number, number>();

  constructor(
    attempts: readonly Attempt[],
    states: readonly StateEvent[],
    pauses: ReadonlyMap<string, readonly PauseEvent[]>,
    verdict: Verdict,
  ) {
    this.#attempts = attempts;
    this.#granted = attempts
      .filter((attempt): attempt is Granted => attempt.token !== null)
      .sort((a, b) => a.token - b.token);
    this.#states = states;
    this.#pauses = pauses;
    this.#verdict = verdict;
    this.#limit = attempts[0]?.limit ?? 1;
    for (const { at, holders } of states)
      for (const { token } of holders)
        this.#seenAt.set(token, Math.min(at, this.#seenAt.get(token) ?? Infinity));
  }

  run(): void {
    this.#checkStates();
    this.#checkQueues();
    this.#findLosses();
    this.#checkTokens();
    this.#checkHolders();
    this.#checkSignals();
    this.#checkWrites();
  }

  /** The cluster had made the grant by this time. */
  #knownAt({ token, grantedAt }: Granted): number {
    return Math.min(grantedAt, this.#seenAt.get(token) ?? Infinity);
  }

  /** Returns the first time from `time` on at which the client was running. */
  #runningAt({ client }: Attempt, time: number): number {
    let running = time;
    for (const { at, until } of this.#pauses.get(client) ?? [])
      if (at <= running && running < until) running = until;
    return running;
  }

  /** No read shows too many holders, and a token that is new in a read exceeds all earlier ones. */
  #checkStates(): void {
    const seen = [...this.#seenAt].map(([token, at]) => ({ token, at }));
    const highestSeen = highestBefore(seen, ({ at }) => at);
    let previous: StateEvent | undefined;
    for (const state of this.#states) {
      const text = (): string => JSON.stringify(state);
      if (state.holders.length > this.#limit) this.#verdict.report('limit', `a read shows ${text()}`);
      if (previous !== undefined && previous.at < state.sentAt) {
        const floor = highestSeen(previous.sentAt)?.token ?? -Infinity;
        const held = previous.holders.map(({ token }) => token);
        if (state.holders.some(({ token }) => !held.includes(token) && token <= Math.max(floor, ...held)))
          this.#verdict.report('token', `a read shows ${text()} after ${JSON.stringify(previous)}`);
      }
      previous = state;
    }
  }

  /** Records who the reads show waiting, and checks that those were served in the order shown. */
  #checkQueues(): void {
    const byLease = Map.groupBy(this.#attempts, ({ lease }) => lease);
    const compared = new Set<string>();
    for (const { sentAt, at, waiters } of this.#states) {
      let ahead: Attempt | undefined;
      for (const lease of waiters) {
        const attempts = byLease.get(lease) ?? [];
        const position = firstWhere(attempts, (attempt) => attempt.at >= sentAt);
        const attempt = attempts[position - 1];
        // The read may have seen the lease's next attempt.
        if (attempt === undefined || Math.min(attempt.releasingAt, attempts[position]?.at ?? Infinity) <= at)
          continue;
        attempt.queuedAt = Math.min(attempt.queuedAt, at);
        if (attempt.token === null) continue;
        if (ahead !== undefined && !compared.has(`${ahead.attempt} ${attempt.attempt}`)) {
          compared.add(`${ahead.attempt} ${attempt.attempt}`);
          this.#checkPair(ahead, attempt);
        }
        ahead = attempt;
      }
    }
    const highestQueued = highestBefore(this.#granted, ({ queuedAt }) => queuedAt);
    for (const attempt of this.#granted) {
      const ahead = highestQueued(attempt.at);
      if (ahead !== undefined && ahead.grantedAt > attempt.at) this.#checkPair(ahead, attempt);
    }
  }

  #checkPair(ahead: Attempt, behind: Attempt): void {
    // After its timeout, a waiter may have left the queue and joined it again with a retry.
    if (ahead.grantedAt >= (ahead.waitsUntil ?? Infinity)) return;
    this.#verdict.counts.orderedPairs += 1;
    if ((ahead.token ?? 0) > (behind.token ?? 0))
      this.#verdict.report('order', 'the second waiter overtook the first', ahead, behind);
  }

  /** A grant has ended when a later read does not show it, or when a mutex has a later grant. */
  #findLosses(): void {
    let nextGrantAt = Infinity;
    for (const attempt of this.#granted.toReversed()) {
      const knownAt = this.#knownAt(attempt);
      const holds = ({ holders }: StateEvent): boolean =>
        holders.some(({ token }) => token === attempt.token);
      let position = firstWhere(this.#states, ({ sentAt }) => sentAt > knownAt);
      while (position < this.#states.length && holds(this.#states[position]!)) position += 1;
      attempt.lostAt = Math.min(attempt.lostAt, nextGrantAt, this.#states[position]?.at ?? Infinity);
      if (this.#limit === 1) nextGrantAt = Math.min(nextGrantAt, knownAt);
    }
  }

  #checkTokens(): void {
    const highestKnown = highestBefore(this.#granted, (attempt) => this.#knownAt(attempt));
    for (const [position, attempt] of this.#granted.entries()) {
      this.#verdict.counts.grants += 1;
      if (attempt.queuedAt < Infinity) this.#verdict.counts.handoffs += 1;
      const previous = this.#granted[position - 1];
      if (previous?.token === attempt.token)
        this.#verdict.report('token', 'two grants have the same token', previous, attempt);
      const earlier = highestKnown(attempt.at);
      if (earlier !== undefined && earlier.token >= attempt.token)
        this.#verdict.report('token', 'the later grant does not have a higher token', earlier, attempt);
    }
  }

  /**
   * Counts the holders whenever a client learns of a grant. A waiter that was queued before that client's
   * request and still relies on its place must have been granted the lock too, although it never got the
   * reply.
   */
  #checkHolders(): void {
    let open: Attempt[] = [];
    let next = 0;
    for (const latest of this.#granted.toSorted((a, b) => a.grantedAt - b.grantedAt)) {
      const now = latest.grantedAt;
      for (; (this.#attempts[next]?.at ?? Infinity) <= now; next += 1) open.push(this.#attempts[next]!);
      open = open.filter((one) => now < (one.token === null ? one.waitEndedAt : one.holdEndedAt));
      const running = open.filter((one) => this.#runningAt(one, now) === now);
      const holders = running.filter(({ grantedAt }) => grantedAt <= now);
      const ahead = running.filter(({ token, queuedAt }) => token === null && queuedAt < latest.at);
      if (holders.length > this.#limit)
        this.#verdict.report('limit', `${holders.length} clients rely on the lock`, ...holders);
      else if (holders.includes(latest) && holders.length + ahead.length > this.#limit)
        this.#verdict.report('order', `${latest.attempt} overtook a waiter`, ...holders, ...ahead);
    }
  }

  #checkSignals(): void {
    const { counts } = this.#verdict;
    for (const attempt of this.#granted) {
      if (attempt.lostAt >= attempt.releasingAt && attempt.releasingAt >= attempt.grantedAt) continue;
      const due = Math.max(attempt.lostAt, attempt.grantedAt);
      const running = this.#runningAt(attempt, due);
      counts.expiries += 1;
      if (attempt.holdEndedAt > running)
        this.#verdict.report('signal', 'the client still relied on a lock that it had lost', attempt);
      else if (running === attempt.lostAt) counts.timelyAborts += 1;
    }
  }

  #checkWrites(): void {
    const { counts } = this.#verdict;
    const accepted: { readonly sequence: number; readonly attempt: Granted }[] = [];
    for (const attempt of this.#granted)
      for (const { sentAt, sequence } of attempt.writes) {
        counts[sequence === null ? 'rejectedWrites' : 'acceptedWrites'] += 1;
        if (sequence === null) continue;
        accepted.push({ sequence, attempt });
        if (sentAt > attempt.lostAt)
          this.#verdict.report('guard', `a write that was sent at ${sentAt.toFixed(2)} succeeded`, attempt);
      }
    accepted.sort((a, b) => a.sequence - b.sequence);
    for (const [position, { sequence, attempt }] of accepted.entries()) {
      const previous = accepted[position - 1];
      if (previous === undefined) continue;
      if (previous.sequence === sequence)
        this.#verdict.report('guard', `two writes have the number ${sequence}`, previous.attempt, attempt);
      else if (this.#limit === 1 && previous.attempt.token > attempt.token)
        this.#verdict.report('guard', `write ${sequence} has an older token`, previous.attempt, attempt);
    }
  }
}
