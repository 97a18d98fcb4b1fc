/**
 * Breaks crash loops. A committed entry is replayed at every start, so an entry that crashes a node would
 * keep it down forever. After two recorded crashes in one entry (`wal/crash-marker.ts`) the node is *stuck*:
 * it votes and stores entries, but applies nothing from that entry on, and rejects requests. There are three
 * ways out:
 *
 * ```
 *          ┌─ a member has applied the entry ──▶ restore that member's snapshot     healing.ts
 *   stuck ─┼─ kvorum cluster retry ────────────▶ apply the entry again
 *          └─ kvorum cluster skip ─────────────▶ commit a skip record, and apply    skip-command.ts
 *                                                the entry without that request     skip-records.ts
 * ```
 *
 * A node that has applied a request and then finds a skip record for it is stuck too, and can only heal from
 * a snapshot. A source always exists: the leader that wrote the last record was stuck before that request,
 * and it heals only from snapshots that include the record.
 *
 * This class decides which entries the Raft core may release for applying, and which of their requests run.
 */
import type { Logger } from 'pino';
import { membersOf } from '../../raft/configuration.ts';
import type { Node } from '../../raft/node.ts';
import type { Entry } from '../../raft/types.ts';
import { InterpreterUnavailable } from '../../store/scripts/interpreter.ts';
import { describeRequest, type LoggedRequest, type RequestFilter } from '../../store/skipping.ts';
import { CrashMarker, CRASHES_MAX, describeCrash, type MarkerFile } from '../../wal/crash-marker.ts';
import type { Stuck } from '../reports/status.ts';
import { SkipRecords } from './skip-records.ts';

/** What a starting node reads from disk about earlier crashes. */
export interface CrashHistory {
  readonly file: MarkerFile;
  /** Identifies the release and its memory limit. */
  readonly runtime: string;
  /** The entries on disk that are skip records. */
  readonly skipRecords: readonly Entry[];
}

const NO_HISTORY: CrashHistory = {
  file: { read: () => '', write: () => {}, close: () => {}, remove: () => {} },
  runtime: '',
  skipRecords: [],
};

export class Rescue {
  readonly records: SkipRecords;
  readonly #node: Node;
  readonly #logger: Logger;
  readonly #marker: CrashMarker<LoggedRequest>;

  /** Must be called before the Raft node's first step. */
  constructor(node: Node, logger: Logger, { file, runtime, skipRecords }: CrashHistory = NO_HISTORY) {
    const { log, appliedIndex: applied } = node;
    this.#node = node;
    this.#logger = logger;
    this.#marker = new CrashMarker({
      file,
      runtime,
      applied,
      last: log.lastIndex,
      describe: describeRequest,
    });
    this.records = new SkipRecords(node, skipRecords);
    const { diverged } = this.records;
    // After `kvorum recover` there is no other member to heal from, nor one to diverge from.
    if (diverged !== undefined && membersOf(log.configuration).every(({ id }) => id === node.id)) {
      this.records.acceptDivergence();
      logger.warn(
        `the snapshot includes a request of entry ${diverged.entry} that was skipped later; this node is the only member, so the request stays applied`,
      );
    }
  }

  /** False in normal operation: the apply limit can't change, and {@link update} need not be called. */
  get isActive(): boolean {
    return this.records.pending.length > 0 || this.#node.applyLimit !== Infinity;
  }

  get stuck(): Omit<Stuck, 'appliedBy'> | null {
    const diverged = this.records.pending.length === 0 ? undefined : this.records.diverged;
    if (diverged !== undefined) return { reason: 'diverged', entry: diverged.entry, request: null };
    const crash = this.#marker.stuck;
    return crash === null ? null : { reason: 'crashed', entry: crash.entry, request: crash.request };
  }

  /** The last entry that may be applied. */
  get applyLimit(): number {
    return Math.min(this.records.applyLimit, (this.#marker.stuck?.entry ?? Infinity) - 1);
  }

  /** Call after each step of the Raft core. Returns whether a skip record was applied since the last call. */
  update(): boolean {
    const applied = this.records.update();
    const { entry = 0, request = null } = this.#marker.stuck ?? {};
    const record = request === null ? undefined : this.records.find({ entry, position: request.position });
    if (record !== undefined && this.records.isCommitted(record)) this.#marker.allow(CRASHES_MAX);
    return applied;
  }

  /** Allows one more attempt. Returns false unless this node is stuck because of crashes. */
  retry(): boolean {
    if (this.stuck?.reason !== 'crashed') return false;
    this.#marker.allow(1);
    return true;
  }

  /** Call immediately before a batch is applied. Returns `undefined` in normal operation. */
  filterFor(entry: number): RequestFilter | undefined {
    const isRecorded = this.#marker.records(entry);
    return isRecorded || this.records.pending.length > 0 ? this.#filter(entry, isRecorded) : undefined;
  }

  #filter(entry: number, isRecorded: boolean): RequestFilter {
    const skipped = this.records.takeFor(entry);
    if (isRecorded) this.#marker.beginEntry(entry);
    return (position, request) => {
      if (skipped.includes(position)) {
        const what = describeCrash({ entry, request: describeRequest(position, request) });
        this.#logger.warn({ entry, position }, `skipped one request of ${what}, as an operator decided`);
        return false;
      }
      if (isRecorded) this.#marker.beginRequest(position, request);
      return true;
    };
  }

  /** Call after applying entries or restoring a snapshot. */
  idle(appliedIndex: number): void {
    this.#marker.idle(appliedIndex);
  }

  /** Call when applying an entry has thrown. The process must exit. */
  threw(entry: number, error: unknown): void {
    if (error instanceof InterpreterUnavailable) return this.idle(entry - 1);
    const what = describeCrash({ entry, request: this.#marker.request });
    this.#marker.threw(entry);
    this.#logger.error({ entry }, `${what} could not be applied`);
  }

  stop(): void {
    this.#marker.close();
  }
}
