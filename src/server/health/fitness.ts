/**
 * Decides which members are fit to lead, and what time it is. Both follow from what the members tell about
 * themselves (see `condition.ts`).
 *
 * A member with a full disk, a wrong clock or a disk that is much slower than those of the others should not
 * lead as long as another one can. The time of the cluster is the latest that the clocks of a majority have
 * reached, so that no single wrong clock makes keys expire early.
 */
import { quorumValue } from '../../raft/configuration.ts';
import type { Configuration, NodeId } from '../../raft/types.ts';
import type { Clock } from '../clock.ts';
import { type ApplyReport, type Condition, decodeCondition, encodeCondition } from './condition.ts';

/** A clock that differs by more than this from those of a majority keeps its node from leading. */
export const CLOCK_OFF_MS_MAX = 2000;
/** A disk is slow if its syncs take longer than this, and this many times as long as those of the others. */
const SLOW_SYNC_MS = 50;
const SLOW_SYNC_TIMES = 5;
/**
 * The median of the last syncs counts, because a single one may have hung. The limits: how many at most, how
 * many at least, and the age of the oldest.
 */
const SYNCS = 15;
const SYNCS_MIN = 5;
const SYNCS_MS_MAX = 60_000;
/** Messages kept of each member: the fastest one tells the member's clock best. */
const SAMPLES = 8;
/**
 * The time of the cluster follows a step ahead by this many ms only after the step has lasted. What is known
 * of a clock that was just set right is as old as its last message. Together with one other wrong clock, such
 * a clock would pass for a majority.
 */
const STEP_MS = 500;
const STEP_LASTS_MS = 1500;

/** The trouble of a node that applies no entries. */
const STUCK = 'stuck';

/** The last condition that a member has told. */
interface Heard {
  /** The member's clock when it sent the condition, in ms since 1970. */
  readonly time: number;
  readonly trouble: string | null;
  readonly syncMs: number;
  readonly apply: ApplyReport | undefined;
  /** How far the member's clock is ahead of the monotonic clock, less the message's way; newest last. */
  readonly ahead: readonly number[];
}

export interface FitnessOptions {
  readonly self: NodeId;
  readonly clock: Clock;
  readonly configuration: () => Configuration;
  readonly isDiskLow: () => boolean;
  /** Whether a write hangs. */
  readonly isDiskStuck: () => boolean;
  /** Whether this node has stopped applying entries. */
  readonly isStuck?: () => boolean;
}

export class Fitness {
  readonly #options: FitnessOptions;
  readonly #heard = new Map<NodeId, Heard>();
  /** How long each of the last syncs took, and when it ended. */
  readonly #syncs: { readonly ms: number; readonly at: number }[] = [];
  /** How far the clocks of a majority are ahead of the monotonic clock; `null` until others are heard. */
  #majority: number | null = null;
  /** How far the time of the cluster is ahead of the monotonic clock. */
  #ahead = 0;
  /** Since when the clocks of a majority are a step ahead of the time of the cluster. */
  #stepSince: number | null = null;

  constructor(options: FitnessOptions) {
    this.#options = options;
  }

  /** Called when a member has told its condition. Older releases tell none. */
  heard(from: NodeId, bytes: Uint8Array): void {
    const condition = decodeCondition(bytes);
    if (condition === null) return;
    const { time, trouble, syncMs, apply } = condition;
    const last = this.#heard.get(from);
    // A clock that shows less than before was set back: its earlier messages no longer say where it stands.
    const known = last !== undefined && time >= last.time ? last.ahead : [];
    const ahead = [...known, time - this.#options.clock.monotonic()].slice(-SAMPLES);
    this.#heard.set(from, { time, trouble, syncMs, apply, ahead });
    // Until now the member's clock has counted as the earliest one: what changes now is no step of a clock.
    if (last === undefined) this.#majority = null;
    this.update();
  }

  /** Called when the log was synced. `ms`: how long this node had to wait for that. */
  synced(ms: number): void {
    this.#syncs.push({ ms, at: this.#options.clock.monotonic() });
    if (this.#syncs.length > SYNCS) this.#syncs.shift();
  }

  get #syncMs(): number {
    const since = this.#options.clock.monotonic() - SYNCS_MS_MAX;
    const recent = this.#syncs.filter(({ at }) => at >= since).map(({ ms }) => ms);
    return recent.length < SYNCS_MIN ? 0 : median(recent);
  }

  /** Call now and then: clocks are set, and members come and go. */
  update(): void {
    const { clock, configuration, self } = this.#options;
    const current = configuration();
    if (this.#heard.size === 0 || current.voters.length === 0) return;
    const steady = clock.monotonic();
    const known = new Map<NodeId, number>([[self, clock.wall() - steady]]);
    for (const [id, { ahead }] of this.#heard) known.set(id, Math.max(...ahead));
    // Unknown clocks count as the earliest one: a time that is reached too late does no harm.
    const earliest = Math.min(...known.values());
    const majority = quorumValue(current, (id) => known.get(id) ?? earliest);
    const steps = this.#majority !== null && majority - this.#ahead >= STEP_MS;
    this.#majority = majority;
    this.#stepSince = steps ? (this.#stepSince ?? steady) : null;
    if (this.#stepSince !== null && steady - this.#stepSince < STEP_LASTS_MS) return;
    this.#ahead = majority;
  }

  /** The latest time that the clocks of a majority have reached, in ms since 1970. */
  time(): number {
    const { clock } = this.#options;
    return this.#majority === null ? clock.wall() : clock.monotonic() + this.#ahead;
  }

  /** How far this node's clock is ahead of those of a majority, in ms. */
  get clockOffsetMs(): number {
    const { clock } = this.#options;
    return this.#majority === null ? 0 : clock.wall() - clock.monotonic() - this.#majority;
  }

  /** How long a sync takes here and on the others, in ms, if this disk is slow; otherwise `null`. */
  get slowSyncs(): { readonly ownMs: number; readonly othersMs: number } | null {
    const ownMs = this.#syncMs;
    if (ownMs <= SLOW_SYNC_MS) return null;
    if (this.#heard.size === 0) return null;
    const othersMs = median(Array.from(this.#heard.values(), ({ syncMs }) => syncMs));
    return ownMs > SLOW_SYNC_TIMES * othersMs ? { ownMs, othersMs } : null;
  }

  /** Why this node should not lead; `null` if it may. */
  get trouble(): string | null {
    if (this.#options.isStuck?.() === true) return STUCK;
    if (this.#options.isDiskLow()) return 'disk full';
    if (this.#options.isDiskStuck()) return 'disk stuck';
    if (Math.abs(this.clockOffsetMs) > CLOCK_OFF_MS_MAX) return 'clock off';
    return this.slowSyncs === null ? null : 'slow disk';
  }

  /** Returns the last report of a member on what it has applied. */
  applyReportOf(member: NodeId): ApplyReport | undefined {
    return this.#heard.get(member)?.apply;
  }

  /** Returns what the other members are told. */
  condition(apply?: ApplyReport): Uint8Array {
    const condition: Condition = {
      time: this.#options.clock.wall(),
      trouble: this.trouble,
      syncMs: Math.round(this.#syncMs),
      apply,
    };
    return encodeCondition(condition);
  }

  /** The members that should not lead as long as another one can. */
  unfit(): ReadonlySet<NodeId> {
    const unfit = new Set<NodeId>();
    const own = this.trouble;
    if (own !== null) unfit.add(this.#options.self);
    // A stuck node serves nothing, so it yields to members with any other trouble too.
    for (const [id, { trouble }] of this.#heard)
      if (own === STUCK ? trouble === STUCK : trouble !== null) unfit.add(id);
    return unfit;
  }
}

function median(values: number[]): number {
  return values.sort((a, b) => a - b)[values.length >> 1] ?? 0;
}
