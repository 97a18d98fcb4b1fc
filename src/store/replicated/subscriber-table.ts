/**
 * A copy of the numbers of subscribers, for scripts. A script can act on the reply of PUBLISH or PUBSUB for a
 * name that it builds, so every node must give it the same number. The leader brings the copy up to date in
 * the entries that need it: see `server/pubsub/script-receivers.ts`.
 *
 * Its memory does not count as data, because subscribers must not cause evictions or rejected writes. The
 * leader limits it instead.
 *
 * ```
 * record := (space  name  count)*
 * ```
 */
import { type ByteReader, ByteWriter } from '../base/bytes.ts';
import { literalPrefixOf, MATCH_STEPS, matchesGlob } from '../base/glob.ts';
import { LinkedMap } from '../base/linked-map.ts';
import { meter } from '../base/meter.ts';
import { INDEXED_BYTES, PrefixIndex } from '../base/prefix-index.ts';
import { type DigestTerm, digestTermsOf, type StateKind, type StateRecord } from './kind.ts';

/**
 * Channels, patterns and shard channels are three separate namespaces. The log names each by its position.
 */
export const SPACES = ['channels', 'patterns', 'shards'] as const;
export type Space = (typeof SPACES)[number];

/** A count of 0 removes the name. */
export type SubscriberCount = readonly [space: Space, name: string, count: number];

export interface SubscriberUpdate {
  /** Whether the names that `counts` leaves out have no subscribers. Otherwise they are unchanged. */
  readonly isComplete: boolean;
  readonly counts: readonly SubscriberCount[];
}

export const NO_SUBSCRIBERS: SubscriberUpdate = { isComplete: true, counts: [] };

const RECORD_TYPE = 28;
const RECORD_BYTES = 64 * 1024;
/** The heap that a name takes in a `LinkedMap`, besides its bytes. */
const NAME_BYTES = 144;

export function tableBytesOf(space: Space, name: string): number {
  return NAME_BYTES + name.length + (space === 'patterns' ? INDEXED_BYTES + name.length : 0);
}

export function writeCount(writer: ByteWriter, [space, name, count]: SubscriberCount): void {
  writer.byte(SPACES.indexOf(space));
  writer.string(name);
  writer.varint(count);
}

export function readCount(reader: ByteReader): SubscriberCount {
  const space = SPACES[reader.byte('a kind of subscription')] ?? reader.fail('unknown kind of subscription');
  return [space, reader.string('a channel'), reader.varint('a count')];
}

export class SubscriberTable implements StateKind {
  readonly recordTypes: readonly number[] = [RECORD_TYPE];
  readonly recordCount = 0;
  /** The number of names, and their memory. */
  size = 0;
  bytes = 0;
  readonly #counts: Readonly<Record<Space, LinkedMap<string, number>>> = {
    channels: new LinkedMap(),
    patterns: new LinkedMap(),
    shards: new LinkedMap(),
  };
  #patterns = new PrefixIndex<string>();
  /** The result of the search of patterns that is in progress. */
  #matches = 0;

  count(space: Space, name: string): number {
    return this.#counts[space].get(name) ?? 0;
  }

  /** Returns how many subscribers receive a message. */
  receivers(channel: string, sharded: boolean): number {
    if (sharded) return this.count('shards', channel);
    this.#matches = 0;
    this.#patterns.some(channel, this.#countIfMatching, null);
    return this.#matches + this.count('channels', channel);
  }

  /** Costs the script no steps, like the delivery, which matches the same patterns. */
  readonly #countIfMatching = (pattern: string, channel: string): boolean => {
    meter.progress(MATCH_STEPS);
    if (matchesGlob(pattern, channel)) this.#matches += this.count('patterns', pattern);
    return false;
  };

  update({ isComplete, counts }: SubscriberUpdate): void {
    if (isComplete) {
      for (const space of SPACES) this.#counts[space].clear();
      this.#patterns = new PrefixIndex();
      this.size = this.bytes = 0;
    }
    for (const count of counts) this.#set(count);
  }

  #set([space, name, count]: SubscriberCount): void {
    const counts = this.#counts[space];
    const { size } = counts;
    if (count === 0) counts.delete(name);
    else counts.set(name, count);
    const added = counts.size - size;
    this.size += added;
    this.bytes += added * tableBytesOf(space, name);
    if (space !== 'patterns') return;
    if (added > 0) this.#patterns.add(literalPrefixOf(name), name);
    if (added < 0) this.#patterns.delete(literalPrefixOf(name), name);
  }

  records(): StateRecord[] {
    const records: StateRecord[] = [];
    if (this.size === 0) return records;
    const writer = new ByteWriter(RECORD_BYTES);
    const endRecord = (): void => {
      records.push({ type: RECORD_TYPE, body: writer.view().toString('latin1') });
      writer.truncate(0);
    };
    for (const space of SPACES)
      for (const [name, count] of this.#counts[space]) {
        if (writer.length >= RECORD_BYTES) endRecord();
        writeCount(writer, [space, name, count]);
      }
    endRecord();
    return records;
  }

  restore(reader: ByteReader): void {
    while (reader.remaining > 0) this.#set(readCount(reader));
  }

  digest(): Iterable<DigestTerm> {
    return digestTermsOf(this.records());
  }
}
