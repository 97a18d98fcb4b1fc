/** The numbers of subscribers that other nodes have reported to this one. */
import type { Logger } from 'pino';
import { literalPrefixOf, matchesGlob } from '../../store/base/glob.ts';
import { INDEXED_BYTES, PrefixIndex } from '../../store/base/prefix-index.ts';
import type { MapView, TombstoneMap } from '../../store/base/tombstone-map.ts';
import type { ClientMemory } from '../client-memory.ts';
import { type CountReport, EXPIRY_TICKS } from './count-report.ts';
import { type ByName, noNames, type Space, SPACES } from './subscriptions.ts';

/** An estimate of the heap that a name takes in two maps, besides its bytes. */
const ENTRY_BYTES = 160;
/** Limits the pause in which a node's counts are forgotten, however large the heap is. */
const BYTES_MAX = 128 * 1024 * 1024;

export type CountMemory = Pick<ClientMemory, 'cacheBytesMax' | 'countState'>;

interface Sender {
  readonly series: string;
  readonly counts: ByName<number>;
  sequence: number;
  silentTicks: number;
  /** Whether a name was left out for lack of memory. */
  isIncomplete: boolean;
}

export class RemoteCounts {
  /** Called when the number of subscribers of a name changes. */
  onChanged: ((space: Space, name: string) => void) | null = null;
  readonly #memory: CountMemory;
  readonly #logger: Pick<Logger, 'warn'>;
  readonly #senders = new Map<string, Sender>();
  readonly #totals = noNames<number>();
  readonly #patterns = new PrefixIndex<string>();
  #bytes = 0;
  /** The result of the search of patterns that is in progress. */
  #matches = 0;

  constructor(memory: CountMemory, logger: Pick<Logger, 'warn'>) {
    this.#memory = memory;
    this.#logger = logger;
  }

  get isEmpty(): boolean {
    return this.#bytes === 0;
  }

  /** The patterns that have subscribers, by their literal prefix. */
  get patternIndex(): Pick<PrefixIndex<string>, 'some'> {
    return this.#patterns;
  }

  count(space: Space, name: string): number {
    return this.#totals[space].get(name) ?? 0;
  }

  /** Returns the sums over all other nodes, by name. */
  totals(space: Space): MapView<string, number> {
    return this.#totals[space];
  }

  /** Returns how many subscribers of other nodes receive a message. */
  receivers(channel: string, sharded: boolean): number {
    const { channels, patterns, shards } = this.#totals;
    if (sharded) return shards.get(channel) ?? 0;
    this.#matches = 0;
    if (patterns.size > 0) this.#patterns.some(channel, this.#countIfMatching, null);
    return this.#matches + (channels.get(channel) ?? 0);
  }

  readonly #countIfMatching = (pattern: string, channel: string): boolean => {
    if (matchesGlob(pattern, channel)) this.#matches += this.#totals.patterns.get(pattern) ?? 0;
    return false;
  };

  /** Returns false if the report is out of sequence. */
  receive(report: CountReport): boolean {
    const sender = this.#senderOf(report);
    if (sender === null) return false;
    sender.sequence = report.sequence;
    sender.silentTicks = 0;
    const bytesMax = Math.min(BYTES_MAX, this.#memory.cacheBytesMax);
    for (const [space, name, count] of report.counts) {
      const isNew = count > 0 && !sender.counts[space].has(name);
      if (!isNew || this.#bytes + bytesOf(space, name) <= bytesMax) this.#set(sender, space, name, count);
      else if (!sender.isIncomplete) {
        sender.isIncomplete = true;
        this.#logger.warn(
          { peer: report.from },
          `PUBLISH and PUBSUB miss subscribers of another node: the names of their channels take ${this.#bytes} bytes; use fewer channels, or raise --memory`,
        );
      }
    }
    return true;
  }

  tick(): void {
    for (const [id, sender] of this.#senders) if (++sender.silentTicks >= EXPIRY_TICKS) this.forget(id);
  }

  forget(id: string): void {
    const sender = this.#senders.get(id);
    if (sender === undefined) return;
    this.#senders.delete(id);
    for (const space of SPACES)
      for (const name of sender.counts[space].keys()) this.#set(sender, space, name, 0);
  }

  #senderOf({ from, series, sequence, isFirst }: CountReport): Sender | null {
    const known = this.#senders.get(from);
    if (!isFirst) return known?.series === series && sequence === known.sequence + 1 ? known : null;
    // A report that has timed out can arrive after its replacement.
    if (known?.series === series && sequence <= known.sequence) return null;
    this.forget(from);
    const sender = { series, sequence, counts: noNames<number>(), silentTicks: 0, isIncomplete: false };
    this.#senders.set(from, sender);
    return sender;
  }

  #set({ counts }: Sender, space: Space, name: string, count: number): void {
    const change = count - (counts[space].get(name) ?? 0);
    const bytes = add(counts[space], name, change) * bytesOf(space, name);
    this.#bytes += bytes;
    this.#memory.countState(bytes);
    const addedNames = add(this.#totals[space], name, change);
    if (change !== 0) this.onChanged?.(space, name);
    if (space !== 'patterns') return;
    if (addedNames > 0) this.#patterns.add(literalPrefixOf(name), name);
    if (addedNames < 0) this.#patterns.delete(literalPrefixOf(name), name);
  }
}

/** Changes a count, and deletes it at 0. Returns the change of the map's size. */
function add(counts: TombstoneMap<string, number>, name: string, change: number): number {
  const { size } = counts;
  const count = (counts.get(name) ?? 0) + change;
  if (count === 0) counts.delete(name);
  else counts.set(name, count);
  return counts.size - size;
}

function bytesOf(space: Space, name: string): number {
  return ENTRY_BYTES + 2 * name.length + (space === 'patterns' ? INDEXED_BYTES + name.length : 0);
}
