/**
 * The scripts that EVAL has cached, of which the least recently used are evicted. Each has a stamp that
 * follows the log's time, so that a migration can merge the caches of two shards and keep what is in use.
 *
 * ```
 * script (type 25) := sha  body  stamp
 * ```
 */
import { type ByteReader, ByteWriter } from '../base/bytes.ts';
import type { UndoLog } from '../keyspace/undo-log.ts';
import { type DigestTerm, digestTermsOf, type StateKind, type StateRecord } from './kind.ts';
import { PendingScripts } from './pending-scripts.ts';

/** As in Redis. Nodes with different limits would diverge. */
export const EVAL_SCRIPTS_MAX = 500;
/** Maximum total size of these scripts, and also of the loaded ones. */
export const SCRIPTS_BYTES_MAX: number = 64 * 1024 * 1024;
export const STAMPS_PER_MS = 1000;
/** Stamps follow the time only up to here, so that they stay safe integers. */
const STAMPED_TIME_MAX: number = 2 ** 42;

const RECORD_TYPE = 25;
const RECORD_BYTES = 256;

export interface EvalScript {
  readonly body: string;
  /** Higher for a later use. */
  readonly stamp: number;
}

type Item = readonly [sha: string, script: EvalScript];

export class EvalScripts implements StateKind {
  readonly recordTypes: readonly number[] = [RECORD_TYPE];
  /** Evictions since the statistics were reset. Not replicated. */
  evicted = 0;
  /** Not replicated. */
  readonly pending: PendingScripts = new PendingScripts();
  readonly #scripts = new Map<string, EvalScript>();
  /** The scripts that reads on this node have used since {@link takeRead}. Not replicated. */
  readonly #read = new Set<string>();
  #bytes = 0;
  /** The highest stamp with which a script was added. Not replicated. */
  #addedAt = 0;
  /** The highest stamp of the scripts; null if it has to be searched for. */
  #newest: number | null = 0;

  get size(): number {
    return this.#scripts.size;
  }

  /** The total length of the scripts. */
  get sourceBytes(): number {
    return this.#bytes;
  }

  get(sha: string): EvalScript | undefined {
    return this.#scripts.get(sha);
  }

  /** In the same order on every node. */
  shas(): string[] {
    return [...this.#scripts.keys()].sort();
  }

  /** Returns the stamp for a use at the log time `now`. */
  nextStamp(now: number): number {
    this.#newest ??= [...this.#scripts.values()].reduce((most, { stamp }) => Math.max(most, stamp), 0);
    return Math.max(this.#newest + 1, Math.min(Math.floor(now), STAMPED_TIME_MAX) * STAMPS_PER_MS);
  }

  /** `script`: undefined to remove it. Evicts only at the commit, so a transaction keeps its scripts. */
  set(sha: string, script: EvalScript | undefined, undo: UndoLog): void {
    const old = this.get(sha);
    if (undo.isOpen) undo.add({ undo: () => this.#put(sha, old) }, 0);
    this.#put(sha, script);
    if (old === undefined) undo.whenApplied(() => this.#evict());
  }

  /** Returns whether scripts were added since its last recorded use, which brings its eviction closer. */
  markRead(sha: string): boolean {
    const script = this.get(sha);
    if (script === undefined) return false;
    this.#read.add(sha);
    return script.stamp < this.#addedAt;
  }

  /** Returns the scripts that were marked since the last call, or null if there are none. */
  takeRead(): string[] | null {
    if (this.#read.size === 0) return null;
    const shas = [...this.#read];
    this.#read.clear();
    return shas;
  }

  #put(sha: string, script: EvalScript | undefined): void {
    const old = this.get(sha);
    if (old === undefined && script !== undefined) {
      this.pending.delete(sha);
      this.#addedAt = Math.max(this.#addedAt, script.stamp);
    }
    this.#bytes += (script?.body.length ?? 0) - (old?.body.length ?? 0);
    if (script !== undefined && script.stamp >= (this.#newest ?? Infinity)) this.#newest = script.stamp;
    else if (old?.stamp === this.#newest) this.#newest = null;
    if (script !== undefined) this.#scripts.set(sha, script);
    else if (this.#scripts.delete(sha)) this.#read.delete(sha);
  }

  get #isOverLimit(): boolean {
    return this.size > EVAL_SCRIPTS_MAX || (this.size > 1 && this.#bytes > SCRIPTS_BYTES_MAX);
  }

  #evict(): void {
    if (!this.#isOverLimit) return;
    for (const [sha] of this.#oldestFirst()) {
      this.#put(sha, undefined);
      this.evicted++;
      if (!this.#isOverLimit) return;
    }
  }

  /** The order of the map itself differs between nodes. */
  #oldestFirst(): Item[] {
    return [...this.#scripts].sort(
      (one, other) => one[1].stamp - other[1].stamp || (one[0] < other[0] ? -1 : 1),
    );
  }

  get recordCount(): number {
    return this.size;
  }

  records(): Iterable<StateRecord> {
    return recordsOf(this.#oldestFirst());
  }

  digest(): Iterable<DigestTerm> {
    return digestTermsOf(this.records());
  }

  restore(reader: ByteReader): void {
    const sha = reader.string('a SHA-1');
    if (this.#scripts.has(sha)) reader.fail('corrupt snapshot: duplicate script');
    this.#put(sha, { body: reader.string('a script'), stamp: reader.varint('the stamp of a script') });
  }
}

function* recordsOf(items: readonly Item[]): Generator<StateRecord, void> {
  const writer = new ByteWriter(RECORD_BYTES);
  for (const [sha, { body, stamp }] of items) {
    writer.truncate(0);
    writer.string(sha);
    writer.string(body);
    writer.varint(stamp);
    yield { type: RECORD_TYPE, body: writer.view().toString('latin1') };
  }
}
