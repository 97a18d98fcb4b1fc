/** The cluster's copy of Redis. Every step that starts an import or replaces its data is here. */
import { CliError } from '../../common/cli-error.ts';
import type { Attempt } from '../attempt.ts';
import { DIVERGED } from '../../store/shard/transfer-phase.ts';
import { positionOf, type TransferStatus } from '../cluster/copier.ts';
import { contentsAtRisk } from '../data/contents-at-risk.ts';
import { DataSet } from '../data/data-set.ts';
import type { Redis } from '../redis/redis.ts';
import { formatCount, formatCounted } from '../reporter.ts';
import { Diverged } from '../state-machine.ts';
import { Batches, type ImportSession } from './batches.ts';
import {
  identityOfImport,
  observe,
  type ObservedSource,
  type Source,
  SOURCES,
  sourcesOf,
  textOfSources,
  whyFlushed,
  whyUnrelated,
} from './lineage.ts';
import { COPYING, parsePosition } from './position.ts';

/** The name of the position of all batches that belong to no replication stream. */
export const BY_VALUE = 'scan';

export type ImportAttempt = Attempt & ImportSession;

export class Copy {
  readonly #attempt: ImportAttempt;
  /** The state of the import that is resumed; null for a new one. */
  #status: TransferStatus | null;
  #recorded = '';
  #libraries: Promise<void> = Promise.resolve();

  private constructor(attempt: ImportAttempt) {
    this.#attempt = attempt;
    this.#status = attempt.isResumed ? attempt.before : null;
  }

  /** Takes over an import that is resumed. A new one starts only with {@link clear}. */
  static async open(attempt: ImportAttempt): Promise<Copy> {
    const copy = new Copy(attempt);
    if (copy.#status === null) await copy.#requireEmptyCluster();
    else {
      await copy.#reject(whyUnrelated(sourcesOf(copy.#status), await observe(attempt.redis)));
      copy.#status = await copy.#start(false);
    }
    return copy;
  }

  /** Whether the cluster had all keys when this attempt began. */
  get isComplete(): boolean {
    return typeof this.#status?.behindMs === 'number';
  }

  positionOf(source: string): string | undefined {
    return this.#status === null ? undefined : positionOf(this.#status, source);
  }

  /** Throws unless the data of these primaries may replace the copy. */
  async requireReplaceableBy(primaries: readonly ObservedSource[]): Promise<void> {
    if (this.#status === null) return;
    const sources = sourcesOf(this.#status);
    await this.#reject(whyUnrelated(sources, primaries));
    if (!this.isComplete) return;
    await this.#reject(whyFlushed(sources, primaries));
    const [theirs, ours] = await this.#sizes();
    if (theirs === 0 && ours > 0) await this.#reject(`${this.#attempt.redis.name} has been emptied`);
  }

  /** Deletes the data for a full copy of these sources. */
  async clear(sources: readonly Source[]): Promise<void> {
    const attempt = this.#attempt;
    if (this.#status === null) await this.#start(attempt.mayReplace);
    attempt.copier.behindMs = () => null;
    await this.forgetStreams();
    await this.follow(sources);
    const batches = new Batches(attempt, BY_VALUE, COPYING);
    batches.add(['FLUSHALL'], 0);
    batches.add(['FUNCTION', 'FLUSH'], 0);
    await batches.finish(COPYING);
  }

  /** Must precede any change that does not come from the replication streams. */
  async forgetStreams(): Promise<void> {
    for (const [name, text] of this.#status?.positions ?? [])
      if (parsePosition(text) !== null) await this.#attempt.copier.commit([], name, COPYING.textAfter(0));
  }

  /** Records that the data comes from these sources. */
  async follow(sources: readonly Source[]): Promise<void> {
    const { copier } = this.#attempt;
    const [previous, text] = [this.#recorded, textOfSources(sources)];
    if (text !== previous) await copier.commit([], SOURCES, (this.#recorded = text));
    if (previous === '' && this.positionOf(DIVERGED)) await copier.commit([], DIVERGED, '');
  }

  /** Replaces the function libraries by those of all primaries, after any earlier call. */
  copyLibraries(redis: Redis): Promise<void> {
    return (this.#libraries = this.#libraries.then(async () => {
      const batches = new Batches(this.#attempt, BY_VALUE, COPYING);
      for (const args of await DataSet.ofRedis(redis).libraryCommands()) batches.add(args, 0);
      await batches.finish(COPYING);
    }));
  }

  async #start(replaces: boolean): Promise<TransferStatus> {
    const { redis, flags } = this.#attempt;
    return this.#attempt.start(await identityOfImport(redis, flags.scan === true), replaces);
  }

  async #requireEmptyCluster(): Promise<void> {
    const { redis, link, mayReplace } = this.#attempt;
    const contents = mayReplace
      ? null
      : await contentsAtRisk(DataSet.ofCluster(link), DataSet.ofRedis(redis));
    if (contents !== null) throw new CliError(`the cluster holds ${contents}; pass --replace to delete them`);
  }

  #sizes(): Promise<[theirs: number, ours: number]> {
    const { redis, link } = this.#attempt;
    return Promise.all([DataSet.ofRedis(redis).size(), DataSet.ofCluster(link).size()]);
  }

  /** Throws if there is a reason, unless the operator has passed --replace. */
  async #reject(reason: string | null): Promise<void> {
    if (reason === null || this.#attempt.mayReplace) return;
    const [theirs, ours] = await this.#sizes();
    const sizes = `Redis has ${theirs < ours ? 'only ' : ''}${formatCounted(theirs, 'key')} and the cluster ${formatCount(ours)}`;
    const keep = this.isComplete
      ? 'keep them with --cutover --force, which loses any later writes at Redis'
      : 'save that incomplete copy first with kvorum export <file>';
    throw new Diverged(
      reason,
      `${sizes}; if the URL is right (the import is from ${this.#status?.peer}), pass --replace to delete those and copy Redis again, or ${keep}`,
    );
  }
}
