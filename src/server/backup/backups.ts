/** Wires up a node's backups: on-demand copies for clients, and the scheduled backups of `--backup-to`. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Logger } from 'pino';
import { Encryption } from '../../backup/encryption.ts';
import { BackupError } from '../../backup/errors.ts';
import { isUrl, openTarget } from '../../backup/location.ts';
import { partOf } from '../../backup/shard-part.ts';
import type { BackupTarget } from '../../backup/target.ts';
import type { StateMachine } from '../../store/state-machine.ts';
import { callOfMessage } from '../../store/commands/two-phase-commit.ts';
import type { Wal } from '../../wal/wal.ts';
import { systemClock } from '../clock.ts';
import type { Config } from '../config/config.ts';
import type { Driver } from '../engine/driver.ts';
import { upToDate as readRound } from '../engine/read-round.ts';
import type { Notes } from '../health/notes.ts';
import { routeInternal, type Router } from '../routing/router.ts';
import type { RemoteShards } from '../shards/map/remote-shards.ts';
import { orNull } from '../shards/node.ts';
import type { ShardReport } from '../shards/rpc.ts';
import type { BackupStatus } from '../reports/status.ts';
import { ConfigError } from '../config/values.ts';
import { Copies } from './copies.ts';
import { findEarlierArchive } from './earlier-archive.ts';
import type { ArchiveSpace, BackupRetention } from './retention.ts';
import { BackupSchedule } from './schedule.ts';
import { ServedArchive } from './served-archive.ts';
import { SharedDisk } from './shared-disk.ts';

/** A shard that hangs delays a round by up to twice this time. */
const REPORT_WAIT_MS = 1000;
/** How long the log waits for old backups to be removed. It must not seem stuck. */
const RECLAIM_WAIT_MS = 250;

/** Asks the other shards that a restore needs: the first one, and those with slots. */
function reportsOf(
  remoteShards: RemoteShards,
  first: string | undefined,
): Promise<(ShardReport | undefined)[]> {
  const needed = new Set([first, ...remoteShards.map.map(({ owner }) => owner)]);
  const ask = async (name: string): Promise<ShardReport | undefined> =>
    (await orNull(remoteShards.ask(name, { type: 'report' }, { ms: REPORT_WAIT_MS })))?.result;
  return Promise.all(
    remoteShards.all.flatMap(({ record: { name } }) => (needed.has(name) ? [ask(name)] : [])),
  );
}

export class Backups {
  #target: BackupTarget | null = null;
  #encryption: Encryption | undefined;
  #copies: Copies | null = null;
  #archive: ServedArchive | null = null;
  #schedule: BackupSchedule | null = null;
  #disk: SharedDisk | null = null;
  #isReclaiming = false;

  /** Validates the target's settings without contacting it. Rejects with a `ConfigError`. */
  async prepare({ backupTo, backupEncryptTo }: Config): Promise<void> {
    const rejectAs = (flag: string) => (error: unknown) => {
      throw error instanceof BackupError ? new ConfigError(`${flag}: ${error.message}`) : error;
    };
    if (backupTo !== null) this.#target = await openTarget(backupTo).catch(rejectAs('--backup-to'));
    if (backupEncryptTo !== null)
      this.#encryption = await Encryption.to(backupEncryptTo).catch(rejectAs('--backup-encrypt-to'));
  }

  /** See {@link findEarlierArchive}. */
  async earlierArchiveOf(id: string, logger: Logger): Promise<string | null> {
    return this.#target && findEarlierArchive(this.#target, id, logger);
  }

  /** Call when the driver has started. */
  start(parts: {
    config: Config;
    driver: Driver;
    router: Router;
    remoteShards: RemoteShards;
    store: StateMachine;
    wal: Wal;
    notes: Notes;
    logger: Logger;
  }): void {
    const { driver, router, store, wal } = parts;
    const { clusterId } = wal.identity;
    const upToDate = (): Promise<boolean> => readRound(driver);
    this.#copies = new Copies({
      store,
      clusterId,
      encryption: this.#encryption,
      clock: systemClock,
      now: () => driver.now(),
      clockTime: () => driver.clockTime(),
      upToDate,
    });
    driver.pacer.isHeld = this.#copies.holdsEntries;
    this.#archive = new ServedArchive(parts, this.#target);
    if (this.#target === null) return;
    const { dataDir, backupTo } = parts.config;
    const { budget } = driver.diskSpace;
    if (backupTo !== null && !isUrl(backupTo))
      this.#disk = new SharedDisk({
        dataDir,
        backupDir: backupTo,
        budget,
        segmentBytes: wal.segmentBytes,
        isReceivingSnapshot: () => driver.diskSpace.isReceivingSnapshot,
      });
    const reports = () => reportsOf(parts.remoteShards, store.shard.state?.shards[0]?.name);
    this.#schedule = new BackupSchedule({
      ...parts,
      disk: this.#disk,
      logger: parts.logger.child({ topic: 'backup' }),
      target: this.#target,
      copies: this.#copies,
      encryption: this.#encryption,
      addEntry: (time) =>
        router.call(routeInternal(driver, true), callOfMessage({ type: 'forget', ids: [], time })),
      otherTimestamps: async () => (await reports()).map((report) => report?.timestamp ?? report?.time ?? 0),
      otherArchiveTimes: async () => (await reports()).map((report) => report?.archiveTime ?? null),
      upToDate,
      shard: () => partOf(store),
    });
    const { retention } = this.#schedule;
    budget.reclaim = (bytes) => this.#reclaim(retention, bytes);
    this.#schedule.start();
  }

  async #reclaim(retention: BackupRetention, bytes: number): Promise<void> {
    if (!this.areOnDataDisk || this.#isReclaiming) return;
    this.#isReclaiming = true;
    const removal = retention
      .makeRoom({ bytes, mayTruncateLog: true })
      .then(() => (this.#isReclaiming = false));
    await Promise.race([removal, sleep(RECLAIM_WAIT_MS, undefined, { ref: false })]);
  }

  get archiveTime(): number | null {
    return this.#schedule?.archiveTime ?? null;
  }

  get areOnDataDisk(): boolean {
    return this.#disk?.isShared === true;
  }

  /** Resolves to null unless the archive is on the data's file system, and can be read. */
  async space(): Promise<ArchiveSpace | null> {
    return (await this.#schedule?.retention.space().catch(() => null)) ?? null;
  }

  /** `null` until `start` has been called. */
  get copies(): Copies | null {
    return this.#copies;
  }

  /** `null` until `start` has been called. */
  get archive(): ServedArchive | null {
    return this.#archive;
  }

  /** `null` without `--backup-to`. */
  get status(): BackupStatus | null {
    return this.#schedule?.status ?? null;
  }

  /** Call when the driver has stopped and the log is still open. */
  async stop(): Promise<void> {
    this.#copies?.stop();
    await this.#schedule?.stop();
  }
}
