/** Replays the archive of one shard, from its last backup before the selected time. */
import type { Archive } from '../backup/archive.ts';
import { type ArchiveFile, type Catalogue, timeText } from '../backup/catalogue.ts';
import { BackupError } from '../backup/errors.ts';
import { ArchivedState } from '../backup/archived-state.ts';
import { withContext } from '../backup/load-backup.ts';
import type { BackupTarget } from '../backup/target.ts';
import { timeOfBatch } from '../store/encoding/batch.ts';
import type { StoreListener } from '../store/keyspace/listener.ts';
import { type Ranges, without } from '../store/slots/ranges.ts';
import type { RequestFilter } from '../store/skipping.ts';
import type { StateMachine } from '../store/state-machine.ts';
import type { Selection } from './selection.ts';
import type { SelectorMatches } from './selector-matches.ts';
import { type Recorder, Tracker } from './tracker.ts';

export interface ReplayOptions {
  readonly selection: Selection;
  /** Opens a location. Default: as a directory or an `s3://` URL. */
  readonly open?: (location: string) => Promise<BackupTarget>;
  /**
   * The replay needs the log up to this time, in ms since 1970, and waits for a running node to archive it.
   */
  readonly end: number;
  /** For an undo, which needs all of the selected time: the id of a Raft group of its cluster. */
  readonly undoesIn: string | null;
  /** Called for each shard, with the number of its entries. */
  readonly onStart: (entries: number) => void;
  readonly onProgress: (entries: number) => void;
  readonly onWait: (archive: Archive) => void;
}

export interface Replayed {
  /** The time of the backup from which the replay has started. */
  readonly startTime: number;
  /** The archive has all of this shard's changes between these times. `since`: 0 if it lacks none. */
  readonly since: number;
  readonly until: number;
  /** The slots that the shard owns at the end. */
  readonly slots: Ranges;
  readonly hasGainedSlots: boolean;
  readonly listedShards: ShardReplay['listedShards'];
}

/** Replays a shard's log up to a time, from where the last call has ended. */
export type AdvanceShard = (end: number) => Promise<Replayed>;

const NO_EVENTS: StoreListener = {
  changed() {},
  cleared() {},
  event() {},
  message: () => 0,
  metaChanged() {},
  denied() {},
  restored() {},
};

export class ShardReplay {
  /** The names of the shards that the cluster has had since the selected time began, by their cluster ids. */
  readonly listedShards: Map<string, string> = new Map();
  readonly #archive: Archive;
  readonly #backup: ArchiveFile;
  readonly #state: ArchivedState;
  readonly #options: ReplayOptions;
  /** The time from which the replay has all changes: 0 if the shard had none before its backup. */
  readonly #since: number;

  static async open(archive: Archive, options: ReplayOptions): Promise<ShardReplay> {
    const catalogue = await archive.catalogue();
    const { since } = options.selection;
    const backup = catalogue.backups.findLast(({ time }) => time < (since ?? 0)) ?? catalogue.backups[0];
    if (backup === undefined) throw archive.noBackupError();
    requireNoGap(archive, catalogue, backup, options.end);
    options.onStart(catalogue.chainFrom(backup).last - backup.last);
    const state = await withContext(archive.pathOf(backup), ArchivedState.load(archive, backup));
    const replay = new ShardReplay(archive, backup, state, options);
    if (options.undoesIn !== null && replay.#since > (since ?? 0))
      throw new BackupError(
        `${archive.path}: has no changes before its oldest backup or snapshot, so an undo could restore a value that a selected write has left; check with kvorum history that the mistake began later, and pass a --since of ${timeText(replay.#since)} or later`,
      );
    return replay;
  }

  private constructor(archive: Archive, backup: ArchiveFile, state: ArchivedState, options: ReplayOptions) {
    this.#archive = archive;
    this.#backup = backup;
    this.#state = state;
    this.#options = options;
    this.#since = hasNeverHadKeys(state.store) ? 0 : state.store.time + 1;
    this.#listShards();
  }

  track(recorder: Recorder, matches: SelectorMatches): AdvanceShard {
    const [archive, { store }, { onWait, selection }] = [this.#archive, this.#state, this.#options];
    const tracker = new Tracker(store, selection, recorder, matches);
    let { slots } = store.shard;
    let hasGainedSlots = false;
    store.listener = {
      ...NO_EVENTS,
      audited: (args, database) => tracker.audited(args, database),
      called: (_name, args, database) => tracker.called(args, database),
      entryEnded: () => tracker.endRequest(),
      shardChanged: () => {
        if (store.time < (selection.since ?? 0)) this.listedShards.clear();
        else hasGainedSlots ||= without(store.shard.slots, slots).length > 0;
        slots = store.shard.slots;
        this.#listShards();
      },
    };
    return async (end) => {
      // The node archives the last seconds while the older files are replayed.
      let until = await this.#catchUp(end, tracker, recorder);
      if (until < end || recorder.needsOthers) {
        await archive.awaitTime(end, () => onWait(archive));
        until = await this.#catchUp(end, tracker, recorder);
      }
      recorder.endShard?.(store);
      const [{ listedShards }, startTime] = [this, this.#backup.time];
      return { startTime, since: this.#since, until, slots, hasGainedSlots, listedShards };
    };
  }

  #listShards(): void {
    for (const { clusterId, name } of this.#state.store.shard.state?.shards ?? [])
      this.listedShards.set(clusterId, name);
  }

  /** Applies the archived entries that follow the state. Resolves to the time that the archive reaches. */
  async #catchUp(end: number, tracker: Tracker, recorder: Recorder): Promise<number> {
    const [archive, { store }, { onProgress, selection }] = [this.#archive, this.#state, this.#options];
    const catalogue = await archive.catalogue();
    const position = { ...this.#backup, last: store.appliedIndex };
    requireNoGap(archive, catalogue, position, end);
    const { logs, time } = catalogue.chainFrom(position);
    // A transaction across shards may commit long after its time.
    const isDone = (): boolean =>
      store.time > Math.max(end, selection.until) &&
      store.shard.transactions.size === 0 &&
      !recorder.needsOthers;
    if (isDone()) return time;
    for await (const [log, batches] of this.#state.read(logs)) {
      await withContext(
        archive.pathOf(log),
        Promise.try(() => this.#apply(batches, catalogue, tracker)),
      );
      onProgress(batches.length);
      if (isDone()) break;
    }
    return time;
  }

  #apply(batches: readonly (Buffer | null)[], { skips }: Catalogue, tracker: Tracker): void {
    const filter: RequestFilter = (_position, request, database) => {
      tracker.beginRequest(request, database);
      return true;
    };
    for (const batch of batches) {
      if (batch !== null) tracker.beginEntry(timeOfBatch(batch), batch.readUInt8(0));
      this.#state.apply(batch, skips, filter);
    }
    this.#state.checkMemory();
  }
}

function requireNoGap(archive: Archive, catalogue: Catalogue, from: ArchiveFile, end: number): void {
  const { last, time } = catalogue.chainFrom(from);
  if (last >= catalogue.last || time >= end) return;
  const next = catalogue.backups.find((backup) => backup.last > last);
  const later = next === undefined ? '' : `, or pass a --since after ${timeText(next.time)}`;
  throw new BackupError(
    `${archive.path}: the archived log has a gap after entry ${last}, at ${timeText(time)}; add the missing files from another node's location${later}`,
  );
}

function hasNeverHadKeys({ databases }: StateMachine): boolean {
  return databases.all.every(
    ({ size, removals }) => size === 0 && removals.every((version) => version === 0),
  );
}
