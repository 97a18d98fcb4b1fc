/**
 * Commands that rebuild a stream. They preserve everything except the times at which consumers were last
 * seen.
 */
import type { StreamEntry } from '../store/types/stream-entries.ts';
import { formatId, type StreamId } from '../store/types/stream-id.ts';
import type { StreamMetadata } from './pieces.ts';

export class StreamRebuilder {
  readonly #key: string;
  readonly #metadata: StreamMetadata;
  /**
   * The IDs that XCLAIM and XIDMPRECORD need and that have not been added yet, the lowest last. If such an
   * entry was deleted, a placeholder is added temporarily.
   */
  readonly #needed: StreamId[];
  /** The placeholders after the first entry. */
  readonly #placeholders: StreamId[] = [];
  #startsWithPlaceholder = false;
  #size = 0;

  constructor(key: string, metadata: StreamMetadata) {
    this.#key = key;
    this.#metadata = metadata;
    const references = [...metadata.messages, ...metadata.groups.flatMap(({ pending }) => pending)];
    this.#needed = references
      .map(({ id }) => id)
      .sort()
      .filter((id, at, all) => id !== all[at + 1])
      .reverse();
  }

  *add(entries: readonly StreamEntry[]): Generator<string[]> {
    for (const { id, fields, values } of entries) {
      for (let next; (next = this.#needed.at(-1)) !== undefined && next <= id; this.#needed.pop())
        if (next < id) yield this.#placeholder(next);
      this.#size++;
      yield ['XADD', this.#key, formatId(id), ...fields.flatMap((field, at) => [field, values[at] ?? ''])];
    }
  }

  *end(): Generator<string[]> {
    const key = this.#key;
    const { groups, lastId, entriesAdded, maxDeletedId } = this.#metadata;
    if (this.#size + this.#needed.length === 0) yield ['XADD', key, 'MAXLEN', '0', '0-1', '', ''];
    for (const id of this.#needed.toReversed()) yield this.#placeholder(id);
    for (const { name, consumers, pending } of groups) {
      yield ['XGROUP', 'CREATE', key, name, '0'];
      for (const consumer of consumers) yield ['XGROUP', 'CREATECONSUMER', key, name, consumer];
      for (const { id, consumer, deliveredAt, deliveries } of pending) {
        const delivery = ['TIME', String(deliveredAt), 'RETRYCOUNT', String(deliveries), 'JUSTID', 'FORCE'];
        const isReleased = consumer === '' && deliveredAt === 0;
        yield isReleased
          ? ['XNACK', key, name, 'FAIL', 'IDS', '1', formatId(id), 'RETRYCOUNT', String(deliveries), 'FORCE']
          : ['XCLAIM', key, name, consumer, '0', formatId(id), ...delivery];
      }
    }
    yield* producerCommands(key, this.#metadata);
    for (const id of this.#placeholders) yield ['XDEL', key, formatId(id)];
    // Unlike XDEL, XTRIM does not change the highest deleted id.
    if (this.#startsWithPlaceholder) yield ['XTRIM', key, 'MAXLEN', String(this.#size)];
    // A stream that was replaced while it was read may have more entries than its metadata says.
    const added = String(entriesAdded < this.#size ? this.#size : entriesAdded);
    yield ['XSETID', key, formatId(lastId), 'ENTRIESADDED', added, 'MAXDELETEDID', formatId(maxDeletedId)];
    // These come after XSETID, because ENTRIESREAD is capped at the number of added entries.
    for (const group of groups)
      yield [
        'XGROUP',
        'SETID',
        key,
        group.name,
        formatId(group.lastId),
        'ENTRIESREAD',
        String(group.entriesRead),
      ];
  }

  #placeholder(id: StreamId): string[] {
    if (this.#size === 0) this.#startsWithPlaceholder = true;
    else this.#placeholders.push(id);
    return ['XADD', this.#key, formatId(id), '', ''];
  }
}

export function* producerCommands(
  key: string,
  { limits, messages }: Pick<StreamMetadata, 'limits' | 'messages'>,
): Generator<string[]> {
  if (limits !== null)
    yield ['XCFGSET', key, 'IDMP-DURATION', String(limits.seconds), 'IDMP-MAXSIZE', String(limits.sizeMax)];
  for (const { producer, name, id } of messages) yield ['XIDMPRECORD', key, producer, name, formatId(id)];
}
