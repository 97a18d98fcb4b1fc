/** The state of an archive's backup, to which the archived log is applied entry by entry. */
import { FitCheck } from '../memory/fit-check.ts';
import { skipIn } from '../store/encoding/batch.ts';
import type { RequestFilter } from '../store/skipping.ts';
import type { StateMachine } from '../store/state-machine.ts';
import type { Archive } from './archive.ts';
import { type ArchiveFile, nameOf, nameOfSkip, type Skip } from './catalogue.ts';
import { BackupError } from './errors.ts';
import type { Header } from './file.ts';
import { checkMemory, loadBackup, type LoadedBackup } from './load-backup.ts';
import { readEntries } from './log-file.ts';

export class ArchivedState {
  readonly store: StateMachine;
  readonly clusterId: string;
  readonly #archive: Archive;
  readonly #fit: FitCheck;

  static async load(archive: Archive, backup: ArchiveFile): Promise<ArchivedState> {
    const loaded = await loadBackup(archive.pathOf(backup), await archive.read(backup));
    const state = new ArchivedState(archive, loaded);
    state.#checkHeader(backup, loaded);
    return state;
  }

  private constructor(archive: Archive, { store, clusterId }: LoadedBackup) {
    this.store = store;
    this.clusterId = clusterId;
    this.#archive = archive;
    this.#fit = new FitCheck(store.bytes);
  }

  /** Yields each log file with its entries that are not applied yet; `null` for one without writes. */
  async *read(logs: readonly ArchiveFile[]): AsyncGenerator<[ArchiveFile, (Buffer | null)[]], void, void> {
    for await (const [log, bytes] of this.#archive.readAll(logs)) {
      const { header, batches } = await readEntries(this.#archive.pathOf(log), bytes);
      this.#checkHeader(log, header);
      yield [log, batches.slice(this.store.appliedIndex + 1 - log.first)];
    }
  }

  /** Applies the next entry, without the requests that an operator has skipped. */
  apply(batch: Buffer | null, skips: readonly Skip[], filter?: RequestFilter): void {
    const { store } = this;
    if (batch === null) return passEntry(store);
    const index = store.appliedIndex + 1;
    const target = skipIn(batch);
    if (target !== null && !skips.some((skip) => skip.index === index))
      throw new BackupError(
        `the log skips a request of entry ${target.entry}, but the file ${nameOfSkip({ ...target, index })} is missing from the archive; create it as an empty file`,
      );
    const skipped = skips.filter(({ entry }) => entry === index).map(({ position }) => position);
    const withSkips: RequestFilter = (position, request, database) =>
      filter?.(position, request, database) === 'stop' ? 'stop' : !skipped.includes(position);
    store.applyBatch(index, batch, skipped.length === 0 ? filter : withSkips);
  }

  /** Call after each log file. */
  checkMemory(): void {
    checkMemory(this.#fit, this.#archive.path, this.store);
  }

  #checkHeader(listed: ArchiveFile, found: Header): void {
    if (
      found.clusterId === this.clusterId &&
      nameOf(found) === nameOf({ ...listed, hasOldName: false, encryptionTag: undefined })
    )
      return;
    throw new BackupError(
      `${this.#archive.pathOf(listed)}: contains ${nameOf(found)} of the cluster ${found.clusterId}, which does not match its location; move it out of the archive`,
    );
  }
}

/** Applies an entry without writes. */
export function passEntry(store: StateMachine): void {
  store.beginEntry(store.appliedIndex + 1, store.time);
  store.endEntry();
}
