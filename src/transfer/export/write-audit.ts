/**
 * Notices if anything but the export changes Redis, by comparing its command statistics with what the export
 * has sent. The statistics are replicated, so that this covers the time in which no export was running.
 *
 * A copier may die between a write and that record. So it records beforehand which commands it will use, and
 * its successor tolerates calls of those if work was left. The comparison at the cutover covers that gap.
 * It also covers writes that CONFIG RESETSTAT hides.
 */
import type { Command } from '../../formats/commands.ts';
import { isWrite } from '../../formats/replay/checks.ts';
import type { Attempt } from '../attempt.ts';
import { positionOf, type TransferStatus } from '../cluster/copier.ts';
import type { Read } from '../data/scan.ts';
import { type Calls, type Counters, countersOf } from '../redis/counters.ts';
import { Diverged } from '../state-machine.ts';
import { applicationsAt } from './clients.ts';

const RECORD = 'writes';
const USUAL_COMMANDS: readonly string[] = ['restore', 'unlink'];
/** Commands that can lose any number of keys. */
const DESTRUCTIVE = /^(?:s?flush|swapdb|replicaof|slaveof)/;
/** The start of the only reason that --lossy ignores. */
export const OTHER_CLIENTS = 'other clients write to Redis';

interface WriteRecord {
  readonly writes: Calls;
  /** The commands that the export may have sent since. */
  readonly announced: readonly string[];
}

export function hasWriteRecord(status: TransferStatus): boolean {
  return status.direction === 'export' && positionOf(status, RECORD) !== undefined;
}

/** Returns how others have changed Redis since the record of an export that is not writing; else null. */
export function changeSinceRecord(status: TransferStatus, { writes }: Counters): string | null {
  const text = positionOf(status, RECORD);
  if (text === undefined) return null;
  const record = JSON.parse(text) as WriteRecord;
  const tolerated = status.firstChange === null ? [] : record.announced;
  return changeBetween(record.writes, writes, new Map(tolerated.map((name) => [name, Infinity])));
}

/** `sent`: the calls that the export accounts for. */
function changeBetween(before: Calls, after: Calls, sent: ReadonlyMap<string, number>): string | null {
  const names = Object.entries(after)
    .filter(([name, count]) => count > (before[name] ?? 0) + (sent.get(name) ?? 0))
    .map(([name]) => name);
  if (names.length === 0) return null;
  const list = names.join(', ').replaceAll('|', ' ').toUpperCase();
  return names.some((name) => DESTRUCTIVE.test(name))
    ? `another client has emptied or replaced the data of Redis (${list})`
    : `${OTHER_CLIENTS} (${list})`;
}

export class WriteAudit {
  readonly #attempt: Attempt;
  /** The counters at the last check, and the calls since. */
  #counters: Counters;
  readonly #sent = new Map<string, number>();
  #announced = USUAL_COMMANDS;
  /** The commands that were sent before the last check, and will probably be sent again. */
  #recent: readonly string[] = [];
  #saved = '';

  constructor(attempt: Attempt, counters: Counters) {
    this.#attempt = attempt;
    this.#counters = counters;
  }

  /** Returns the function through which the export has to send its writes. */
  counting(ask: Read): Read {
    return async (commands) => {
      for (const name of commands.filter((args) => isWrite(args)).map(statisticOf)) {
        this.#sent.set(name, (this.#sent.get(name) ?? 0) + 1);
        if (!this.#announced.includes(name)) await this.#record([...this.#announced, name]);
      }
      return ask(commands);
    };
  }

  /** Throws if Redis has evicted keys, or other clients have written to it. */
  async check(): Promise<void> {
    const [before, after] = [this.#counters, await countersOf(this.#attempt.redis)];
    if (after.evicted > before.evicted)
      throw new Diverged('Redis has evicted keys', 'raise its maxmemory, then export with --replace');
    await this.reject(changeBetween(before.writes, after.writes, this.#sent));
    this.#counters = after;
    this.#recent = [...this.#sent.keys()].filter((name) => !DESTRUCTIVE.test(name));
    this.#sent.clear();
  }

  /** Throws if there was a change, unless --lossy ignores it. */
  async reject(change: string | null): Promise<void> {
    const { redis, reporter, flags } = this.#attempt;
    if (change === null) return;
    const canIgnore = change.startsWith(OTHER_CLIENTS);
    if (canIgnore && flags.lossy === true) {
      reporter.onLeftOut([]);
      return reporter.warn(`${OTHER_CLIENTS}, and the export overwrites what they write`);
    }
    const clients = await applicationsAt(redis, 'all');
    throw new Diverged(
      change,
      `move all clients to the cluster${clients && ` (connected now: ${clients})`}, then export with --replace, which deletes what they wrote${canIgnore ? '; or ignore them with --lossy' : ''}`,
    );
  }

  /** Replicates the last check. No write may have been sent since. */
  save(): Promise<void> {
    return this.#record([...new Set([...USUAL_COMMANDS, ...this.#recent])]);
  }

  async #record(announced: readonly string[]): Promise<void> {
    this.#announced = announced;
    const text = JSON.stringify({ writes: this.#counters.writes, announced } satisfies WriteRecord);
    if (text !== this.#saved) await this.#attempt.copier.commit([], RECORD, (this.#saved = text));
  }
}

/** Returns the name under which Redis 7 counts the command. */
function statisticOf([name = '', subcommand]: Command): string {
  return (/^(?:function|xgroup)$/i.test(name) ? `${name}|${subcommand}` : name).toLowerCase();
}
