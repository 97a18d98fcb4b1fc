/**
 * Checks that a restore of the scheduled backups has every write that was acknowledged before the time that
 * it reports. Clients increment counters, and record when each value was acknowledged. The archive is copied
 * during the run, as if all nodes were lost then, and the copies are restored afterwards.
 */
import { linkSync, mkdirSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { foldersIn } from '../../support/archive-folders.ts';
import { Archive } from '../../../src/backup/archive.ts';
import { timeText } from '../../../src/backup/catalogue.ts';
import { completeTimeOf } from '../../../src/backup/complete-time.ts';
import { DirectoryTarget } from '../../../src/backup/directory-target.ts';
import { nullIfMissing } from '../../../src/wal/errors.ts';
import { CLOCK_JUMP_MS_MAX } from '../faults.ts';
import type { Soak } from '../run.ts';
import { until } from '../../support/wait.ts';
import { type Args, type Environment, repliesTo } from './environment.ts';

const COUNTERS = Array.from({ length: 24 }, (_, at) => `counter:${at}`);
const POLL_MS = 250;
/** Long enough for the members of a shard to exchange their times. */
const JUMP_LASTS_MS = 1500;
/** Log time is still ahead by most of this when the archive is copied. */
const JUMP_MS_MIN = 60_000;
/** Migrations wait while log times differ, so the other clocks follow after this long at the latest. */
const SKEW_LASTS_MS_MAX = 30_000;

export const READ_COUNTERS: Args = ['mget', ...COUNTERS];

/** Frequent backups keep the log that a restore replays short, however long the run is. */
export function scheduleArgs(archive: string): string[] {
  return ['--backup-to', archive, '--backup-log-every', '1s', '--backup-every', '1m', '--backup-keep', '8'];
}

export class ScheduledBackups {
  readonly #soak: Soak;
  readonly #environment: Environment;
  readonly #archive: string;
  readonly #acknowledged: { readonly key: string; readonly value: number; readonly at: number }[] = [];

  constructor(soak: Soak, environment: Environment, archive: string) {
    this.#soak = soak;
    this.#environment = environment;
    this.#archive = archive;
  }

  /** Runs one client, with single writes and transactions. */
  async write(proceed: () => Promise<boolean>): Promise<void> {
    const environment = this.#environment;
    const { random } = environment;
    while (await proceed()) {
      const keys = random.shuffled(COUNTERS).slice(0, random.pick([1, 1, 2]));
      const replies = await repliesTo(environment.connect(), ...keys.map((key) => ['incr', key]));
      const at = this.#soak.machines.now();
      for (const [index, value] of (replies ?? []).entries())
        this.#acknowledged.push({ key: keys[index]!, value: Number(value), at });
    }
  }

  /**
   * Copies the archive once it has caught up, after a jump of one shard's clocks if `jumps`. Resolves to the
   * earliest time that a restore of the copy may report.
   */
  async copyTo(path: string, jumps: boolean): Promise<number> {
    const { machines } = this.#soak;
    const archives = () => Archive.allIn(new DirectoryTarget(this.#archive));
    let aheadMs = jumps ? await this.#jump() : 0;
    const endSkew = (): void => {
      if (aheadMs > 0) machines.alignClocks(aheadMs);
      aheadMs = 0;
    };
    const [wanted, began] = [machines.now(), performance.now()];
    await until(`the archives to be complete until ${timeText(wanted)}`, async () => {
      await sleep(POLL_MS);
      if (performance.now() > began + SKEW_LASTS_MS_MAX) endSkew();
      const catalogues = await Promise.all((await archives()).map((archive) => archive.catalogue()));
      return (
        catalogues.length === machines.clusters.length && (completeTimeOf(catalogues) ?? 0) > wanted + 1000
      );
    });
    linkArchive(this.#archive, path);
    this.#soak.count(`scheduled backups copied${aheadMs > 0 ? ' while a shard was ahead' : ''}`);
    endSkew();
    return wanted;
  }

  /** `values`: the reply to {@link READ_COUNTERS} after the restore. */
  discrepancyIn(values: readonly unknown[], reported: number): string | null {
    const due = this.#acknowledged.filter(({ at }) => at < reported);
    this.#soak.count('acknowledged write checked in a restore', due.length);
    const lost = due.find(({ key, value }) => Number(values[COUNTERS.indexOf(key)]) < value);
    if (lost === undefined) return null;
    return `claims ${timeText(reported)}, but lacks ${lost.key} = ${lost.value}, acknowledged at ${timeText(lost.at)}`;
  }

  /** Sets all clocks of a shard forward and back again, which leaves its log time ahead. */
  async #jump(): Promise<number> {
    const [{ machines }, { random }] = [this.#soak, this.#environment];
    const { nodes } = random.pick(machines.clusters);
    const ms = Math.round(random.spread(JUMP_MS_MIN, CLOCK_JUMP_MS_MAX));
    this.#soak.report('jump of a shard', `${nodes.map(({ id }) => id).join()} by ${ms} ms`);
    for (const node of nodes) machines.skewClock(node, ms);
    await sleep(JUMP_LASTS_MS);
    for (const node of nodes) machines.skewClock(node, 0);
    return ms;
  }
}

/** Hard links are enough, because no file is changed in place. */
function linkArchive(from: string, to: string): void {
  for (const folder of foldersIn(from)) {
    mkdirSync(join(to, folder), { recursive: true });
    const link = (name: string): void => {
      try {
        linkSync(join(from, folder, name), join(to, folder, name));
      } catch (error) {
        nullIfMissing(error);
      }
    };
    // First, so that it refers to no file that the copy lacks.
    link('writer.json');
    for (const name of readdirSync(join(from, folder))) if (name !== 'writer.json') link(name);
  }
}
