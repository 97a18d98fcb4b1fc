/**
 * Counts the subscribers for the scripts of a log entry. A script can act on the reply of PUBLISH, so every
 * node must give it the same number, and the entry has to carry that. The leader cannot know where a script
 * will publish, so it treats each key and argument as the name of a channel.
 */
import type { ReceiverCounter } from '../../store/apply-batch.ts';
import { compareGlob, COMPARISON_STEPS, MATCH_STEPS } from '../../store/base/glob.ts';
import type { Call } from '../../store/command.ts';
import { runsWritingScript } from '../../store/commands/on-behalf.ts';
import type { ChannelReceivers, Receivers } from '../../store/context.ts';
import type { Subscriptions } from './subscriptions.ts';

const CHANNEL_BYTES_MAX = 1024;
/**
 * Longer arguments are usually payloads, which are slow to match, and which `*` would copy into the entry.
 */
export const MATCHED_BYTES_MAX = 200;
/** What the counts may add to an entry. Patterns stop at half of it, because `*` matches every argument. */
export const COUNTS_BYTES_MAX: number = 1024 * 1024;
/** A name's length and its two counts. */
const OVERHEAD_BYTES = 10;
/** For one entry; about 10 ms. */
const PATTERN_STEPS_MAX = 10_000_000;

/** The position of the first key in EVAL and FCALL, without and with the prefix that names the user. */
const FIRST_KEY = 3;
const FIRST_KEY_WITH_USER = 5;

type Source = Pick<Subscriptions, 'isEmpty' | 'count' | 'patternIndex'>;

export class ScriptReceivers implements ReceiverCounter {
  readonly #local: Source;
  readonly #remote: Source;
  #counts: Map<string, Receivers> | null = null;
  #bytes = 0;
  #steps = 0;
  /** The result of the search of patterns that is in progress. */
  #matches = 0;

  constructor(local: Source, remote: Source) {
    this.#local = local;
    this.#remote = remote;
  }

  get hasSubscribers(): boolean {
    return !this.#local.isEmpty || !this.#remote.isEmpty;
  }

  add(call: Call): void {
    if (!runsWritingScript(call)) return;
    const { command, args } = call;
    const first = command.wrappedCommand === undefined ? FIRST_KEY : FIRST_KEY_WITH_USER;
    for (let at = first; at < args.length; at++) this.#count(args[at] ?? '');
  }

  take(): ChannelReceivers | null {
    const counts = this.#counts;
    this.#counts = null;
    this.#bytes = this.#steps = 0;
    return counts;
  }

  #count(name: string): void {
    const bytes = this.#bytes + name.length + OVERHEAD_BYTES;
    if (name.length > CHANNEL_BYTES_MAX || bytes > COUNTS_BYTES_MAX || this.#counts?.has(name) === true)
      return;
    const plain = this.#receiversIn(this.#local, name) + this.#receiversIn(this.#remote, name);
    const sharded = this.#local.count('shards', name) + this.#remote.count('shards', name);
    if (plain === 0 && sharded === 0) return;
    (this.#counts ??= new Map()).set(name, { plain, sharded });
    this.#bytes = bytes;
  }

  #receiversIn(source: Source, name: string): number {
    if (source.isEmpty) return 0;
    this.#matches = 0;
    if (name.length <= MATCHED_BYTES_MAX && this.#bytes < COUNTS_BYTES_MAX / 2)
      source.patternIndex.some(name, this.#countIfMatching, source);
    return this.#matches + source.count('channels', name);
  }

  /** Returns whether the search must stop. */
  readonly #countIfMatching = (pattern: string, name: string, source: Source): boolean => {
    if (this.#steps >= PATTERN_STEPS_MAX) return true;
    const comparisons = compareGlob(pattern, name, (PATTERN_STEPS_MAX - this.#steps) / COMPARISON_STEPS);
    this.#steps += MATCH_STEPS + COMPARISON_STEPS * Math.abs(comparisons);
    if (comparisons > 0) this.#matches += source.count('patterns', pattern);
    return false;
  };
}
