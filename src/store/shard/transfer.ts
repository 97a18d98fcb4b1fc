/**
 * The state of a live import from Redis, or of a live export to it: see docs/guides/replace-redis.md. The
 * *copier*, a `kvorum import --follow` or `kvorum export --follow`, does the work and commits its position
 * here, so that it can resume after any failure.
 *
 * ```
 *           START              CUTOVER BEGIN            CUTOVER FINISH
 *   none ─────────▶ copying ─────────────────▶ cutover ────────────────▶ finished
 *   import:         read-only                  read-only                 writable; tracks changes for a day
 *   export:         tracks changes             read-only                 read-only
 * ```
 *
 * CUTOVER CANCEL leads back to copying, and so does CUTOVER UNDO until a client has changed the data.
 *
 * While the cluster is read-only, no key expires or is evicted either. An import gets the deletions from its
 * source, which may have renewed a TTL that has passed here.
 */
import { type ByteReader, ByteWriter } from '../base/bytes.ts';
import { type DigestTerm, digestTermOf, type StateKind, type StateRecord } from '../replicated/kind.ts';
import { Changes, CHANGES_BYTES_MAX, type Subject, writeChange } from './changes.ts';

const RECORD_TYPE = 23;
const RECORD = { state: 0, changes: 1 } as const;
const RECORD_BYTES: number = 64 * 1024;
/** How long after the cutover of an import an export can start without a full copy. */
export const WAY_BACK_MS: number = 24 * 3600 * 1000;

export const EXPORT_CUTOVER_MS_MAX = 30_000;

/** The name of a change of all databases. */
export const ALL_DATABASES = 'all';

export interface TransferState {
  readonly direction: 'import' | 'export';
  /** The address of Redis, for messages. */
  readonly peer: string;
  /** Names the data set of Redis. An export needs a full copy if it has changed. */
  readonly identity: string;
  /** A random name of the only copier whose batches are accepted. */
  readonly copier: string;
  /** The number of its last batch, and when that was committed, in ms since 1970. */
  readonly batch: number;
  readonly reportedAt: number;
  /** The lag at that time; null during a full copy. */
  readonly behindMs: number | null;
  /** The copier's positions, by the name of their source. Only the copier interprets them. */
  readonly positions: readonly (readonly [source: string, position: string])[];
  /** A random name of the cutover in progress, which is empty if there is none, and when it began. */
  readonly cutover: string;
  readonly cutoverAt: number;
  readonly isFinished: boolean;
  /** After a cutover, how many of the changes were expiries. Absent if the cutover can't be undone. */
  readonly expiries?: number;
}

export class Transfer implements StateKind {
  readonly recordTypes: readonly number[] = [RECORD_TYPE];
  readonly recordCount = 0;
  isReadOnly = false;
  /**
   * What an export has yet to copy: keys, whole databases (`database`) and the function libraries (`script`).
   * Null if changes are not tracked.
   */
  changes: Changes | null = null;
  #state: TransferState | null = null;
  readonly #onUpdate: () => void;

  /** `onUpdate`: called when `changes` may have become null, or ceased to be. */
  constructor(onUpdate: () => void) {
    this.#onUpdate = onUpdate;
  }

  get state(): TransferState | null {
    return this.#state;
  }

  /** Whether a transfer has begun and has not finished. */
  get isActive(): boolean {
    return this.#state?.isFinished === false;
  }

  /** The number of the latest change. */
  get lastChange(): number {
    return this.changes?.last ?? 0;
  }

  /** Records that the changes after this number were expiries, which do not prevent an undo. */
  expiredAfter(change: number): void {
    const state = this.#state;
    if (state?.expiries === change) this.#state = { ...state, expiries: this.lastChange };
  }

  update(state: TransferState | null, changes: Changes | null = this.changes): void {
    this.#state = state;
    this.changes = changes;
    this.isReadOnly =
      state !== null &&
      (state.direction === 'import' ? !state.isFinished : state.isFinished || state.cutover !== '');
    this.#onUpdate();
  }

  /** Replaces the tracked changes by a copy of everything. */
  requireFullCopy(): void {
    const changes = new Changes();
    changes.last = this.lastChange;
    changes.record('script', '');
    changes.record('database', ALL_DATABASES);
    this.update(this.#state, changes);
  }

  record(subject: Subject, name: string): void {
    if (this.changes === null) return;
    this.changes.record(subject, name);
    if (this.changes.bytes <= CHANGES_BYTES_MAX) return;
    if (this.isActive) this.requireFullCopy();
    else this.update(this.#state, null);
  }

  /**
   * Stops tracking changes if no export has started in time, and cancels a cutover whose process has died.
   */
  passTime(now: number): void {
    const state = this.#state;
    if (state === null || this.changes === null) return;
    if (state.isFinished && now > state.reportedAt + WAY_BACK_MS) this.update(state, null);
    if (!state.isFinished && state.cutover !== '' && now > state.cutoverAt + EXPORT_CUTOVER_MS_MAX)
      this.update({ ...state, cutover: '' });
  }

  records(): StateRecord[] {
    if (this.#state === null) return [];
    const writer = new ByteWriter(RECORD_BYTES);
    const records: StateRecord[] = [];
    const endRecord = (): void => {
      records.push({ type: RECORD_TYPE, body: writer.view().toString('latin1') });
      writer.truncate(0);
    };
    writer.byte(RECORD.state);
    writer.string(JSON.stringify([this.#state, this.changes?.last ?? null]));
    endRecord();
    for (const change of this.changes?.after(0) ?? []) {
      if (writer.length === 0) writer.byte(RECORD.changes);
      writeChange(writer, change);
      if (writer.length > RECORD_BYTES) endRecord();
    }
    if (writer.length > 0) endRecord();
    return records;
  }

  digest(): DigestTerm[] {
    return this.records().map(digestTermOf);
  }

  restore(reader: ByteReader): void {
    if (reader.byte('a record of the transfer') === RECORD.changes)
      return (this.changes ?? reader.fail('corrupt snapshot: changes without a transfer')).restore(reader);
    const [state, last] = JSON.parse(reader.string('a transfer')) as [TransferState, number | null];
    this.update(state, last === null ? null : Object.assign(new Changes(), { last }));
  }
}
