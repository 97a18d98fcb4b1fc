/** Wires up a node's backups: on-demand copies for clients, and the scheduled backups of `--backup-to`. */
import type { Logger } from 'pino';
import { BackupError } from '../../backup/errors.ts';
import { openTarget } from '../../backup/location.ts';
import { partOf } from '../../backup/shard-part.ts';
import type { BackupTarget } from '../../backup/target.ts';
import type { StateMachine } from '../../store/state-machine.ts';
import { callOfMessage } from '../../store/commands/two-phase-commit.ts';
import type { Wal } from '../../wal/wal.ts';
import { systemClock } from '../clock.ts';
import type { Config } from '../config/config.ts';
import type { Driver } from '../engine/driver.ts';
import { upToDate as readRound } from '../engine/read-round.ts';
import { routeInternal, type Router } from '../routing/router.ts';
import type { RemoteShards } from '../shards/map/remote-shards.ts';
import { orNull } from '../shards/node.ts';
import type { BackupStatus } from '../status.ts';
import { ConfigError } from '../config/values.ts';
import { Copies } from './copies.ts';
import { BackupSchedule } from './schedule.ts';

/** A shard that hangs must not delay a round by more than the shortest `--backup-log-every`. */
const TIMESTAMP_WAIT_MS = 1000;

/** Asks the other shards that a restore needs: the first one, and those with slots. */
function timestampsOf(remoteShards: RemoteShards, first: string | undefined): Promise<number[]> {
  const needed = new Set([first, ...remoteShards.map.map(({ owner }) => owner)]);
  const ask = async (name: string): Promise<number> => {
    const response = await orNull(remoteShards.ask(name, { type: 'report' }, { ms: TIMESTAMP_WAIT_MS }));
    return response?.result.timestamp ?? response?.result.time ?? 0;
  };
  return Promise.all(
    remoteShards.all.flatMap(({ record: { name } }) => (needed.has(name) ? [ask(name)] : [])),
  );
}

export class Backups {
  #target: BackupTarget | null = null;
  #copies: Copies | null = null;
  #schedule: BackupSchedule | null = null;

  /** Validates the target's settings without contacting it. Rejects with a `ConfigError`. */
  async prepare({ backupTo }: Config): Promise<void> {
    try {
      if (backupTo !== null) this.#target = await openTarget(backupTo, process.env);
    } catch (error) {
      throw error instanceof BackupError ? new ConfigError(`--backup-to: ${error.message}`) : error;
    }
  }

  /** Call when the driver has started. */
  start(parts: {
    config: Config;
    driver: Driver;
    router: Router;
    remoteShards: RemoteShards;
    store: StateMachine;
    wal: Wal;
    logger: Logger;
  }): void {
    const { driver, router, store, wal } = parts;
    const { clusterId } = wal.identity;
    const upToDate = (): Promise<boolean> => readRound(driver);
    this.#copies = new Copies({
      store,
      clusterId,
      clock: systemClock,
      now: () => driver.now(),
      clockTime: () => driver.clockTime(),
      upToDate,
    });
    driver.pacer.isHeld = this.#copies.holdsEntries;
    if (this.#target === null) return;
    this.#schedule = new BackupSchedule({
      ...parts,
      logger: parts.logger.child({ topic: 'backup' }),
      target: this.#target,
      copies: this.#copies,
      addEntry: (time) =>
        router.call(routeInternal(driver, true), callOfMessage({ type: 'forget', ids: [], time })),
      otherTimestamps: () => timestampsOf(parts.remoteShards, store.shard.state?.shards[0]?.name),
      upToDate,
      shard: () => partOf(store),
    });
    this.#schedule.start();
  }

  /** `null` until `start` has been called. */
  get copies(): Copies | null {
    return this.#copies;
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
