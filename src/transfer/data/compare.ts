/**
 * `kvorum compare`: checks that Redis and the cluster hold the same data, while a transfer runs under load.
 *
 * A key is equal if the target holds a value that the source had during the comparison. A key that differs is
 * read again after the copier has caught up. For keys that still differ, the source's writes are paused
 * briefly, because a key may change faster than the lag.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { ReplyError } from '../../resp-client/replies.ts';
import type { DataSet } from './data-set.ts';
import { differences, type Fingerprints, fingerprintsOf } from './differences.ts';
import { differenceOf } from '../../formats/fingerprint.ts';
import { formatCount, type Note } from '../reporter.ts';

const ROUNDS = 3;
/** Keys that are read again together, and the differences after which the comparison ends. */
const SUSPECTS_MAX = 1000;
const PAUSES_MS: readonly number[] = [100, 400];

export interface Suspect {
  readonly database: number;
  readonly key: string;
  difference: string;
  /** Whether the source's value has been seen to change. */
  isChanging: boolean;
}

export interface Sides {
  readonly source: DataSet;
  readonly target: DataSet;
  /** Null without a running transfer. */
  readonly catchUp: (() => Promise<void>) | null;
}

export interface Comparison {
  readonly count: number;
  /** The number of keys that differed at first. */
  readonly reread: number;
  /** False if the comparison has stopped at too many differences. */
  readonly isComplete: boolean;
  readonly librariesDiffer: boolean;
  /** The keys that still differ. */
  readonly suspects: readonly Suspect[];
}

/** Pauses no writes. `advance`: called with the number of keys in each page. */
export async function compare(sides: Sides, advance: (keys: number) => void): Promise<Comparison> {
  const { source, target } = sides;
  let [count, reread, isComplete] = [0, 0, true];
  let [pending, left]: [Suspect[], Suspect[]] = [[], []];
  const settle = async (): Promise<void> => {
    reread += pending.length;
    for (let round = 0; round < ROUNDS; round++) pending = await readAgain(sides, pending, sides.catchUp);
    left.push(...pending.splice(0));
  };
    for await (const page of differences(source, target)) {
      const { database, keys } = page;
      count += page.count;
      advance(page.count);
      pending.push(...keys.map((key) => ({ database, key, difference: '', isChanging: false })));
      if (pending.length >= SUSPECTS_MAX) await settle();
      isComplete = left.length < SUSPECTS_MAX;
      if (!isComplete) break;
    }
    await settle();
  left = [...new Map(left.map((each) => [`${each.database} ${each.key}`, each])).values()];
  const [ours, theirs] = await Promise.all([source.libraries(), target.libraries()]);
  const librariesDiffer = JSON.stringify(ours) !== JSON.stringify(theirs);
  return { count, reread, isComplete, librariesDiffer, suspects: left };
}

/** Returns the suspects that still differ. `wait`: called between the reads of the source and the target. */
export async function readAgain(
  { source, target }: Sides,
  suspects: readonly Suspect[],
  wait: (() => Promise<void>) | null,
): Promise<Suspect[]> {
  if (suspects.length === 0) return [];
  const read = async (data: DataSet): Promise<Map<number, Fingerprints>> => {
    const found = new Map<number, Fingerprints>();
    for (const [database, some] of Map.groupBy(suspects, (each) => each.database))
      found.set(
        database,
        await fingerprintsOf(
          data,
          database,
          some.map(({ key }) => key),
        ),
      );
    return found;
  };
  const before = await read(source);
  await wait?.();
  const reads = [before, await read(target), await read(source)];
  return suspects.filter((suspect) => {
    const [first, copied, last] = reads.map((found) => found.get(suspect.database)?.get(suspect.key));
    const difference = differenceOf(last, copied, [source.name, target.name]);
    suspect.difference = difference ?? '';
    suspect.isChanging ||= differenceOf(first, last) !== null;
    return difference !== null && differenceOf(first, copied) !== null;
  });
}

/** The pause is left to expire, because CLIENT UNPAUSE would also end that of a cutover. */
export async function readPaused(sides: Sides, suspects: readonly Suspect[], note: Note): Promise<readonly Suspect[]> {
  let left = suspects;
  for (const ms of PAUSES_MS) {
    if (left.length === 0) break;
    const end = performance.now() + ms;
    const replies = await Promise.all(
      sides.source.parts.map(({ ask }) => ask([['CLIENT', 'PAUSE', String(ms), 'WRITE']])),
    );
    if (replies.flat().some((reply) => reply instanceof ReplyError)) break;
    note(
      `paused the writes of ${sides.source.name} for ${ms} ms to compare ${formatCount(left.length)} keys`,
    );
    while (left.length > 0 && performance.now() < end) left = await readAgain(sides, left, () => sleep(5));
  }
  return left;
}

