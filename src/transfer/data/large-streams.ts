/** Reads a stream in pieces: its groups and producers, which are held in memory, and then its entries. */
import type { GroupMetadata, PendingEntry, ProducerLimits, ValuePiece } from '../../formats/pieces.ts';
import { fieldsOf, itemsOf, type Reply, ReplyError } from '../../resp-client/replies.ts';
import type { Integer } from '../../store/base/integer.ts';
import { UNKNOWN_READS } from '../../store/types/stream-group.ts';
import { formatId, idOf, nextId, parseId, type StreamId, ZERO_ID } from '../../store/types/stream-id.ts';
import type { Message } from '../../store/types/stream-producers.ts';
import { type KeyReader, pairsOf } from './key-reader.ts';
import { timeOf } from './scan.ts';

const PRODUCERS = 'KVORUM.PRODUCERS';
/** The clock is read after the idle times, and perhaps at another node. */
const CLOCK_ERROR_MS_MAX = 60_000;

export interface Producers {
  /** Null if the key is not a stream, or its server has no idempotent producers. */
  readonly limits: ProducerLimits | null;
  readonly hasMessages: boolean;
}

/** Parses a reply to XINFO STREAM. */
export function producersIn(reply: Reply = null): Producers {
  const info = fieldsOf(reply);
  const [seconds, sizeMax] = [info.get('idmp-duration'), info.get('idmp-maxsize')];
  return {
    limits: typeof seconds === 'number' && typeof sizeMax === 'number' ? { seconds, sizeMax } : null,
    hasMessages: Number(info.get('iids-tracked')) > 0,
  };
}

/** Whether the pieces include idempotent IDs. Redis has them only in its dumps. */
export async function listsMessages({ read, key }: KeyReader): Promise<boolean> {
  const [reply] = await read([[PRODUCERS, key, '0', '0']]);
  return !(reply instanceof ReplyError) || reply.code === 'WRONGTYPE';
}

export async function* streamPieces(reader: KeyReader): AsyncGenerator<ValuePiece> {
  const { key } = reader;
  const summary = await reader.call('XINFO', 'STREAM', key);
  const [info, { limits, hasMessages }] = [fieldsOf(summary), producersIn(summary)];
  // Everything after this ID is left to the next copy.
  const lastId = idIn(info.get('last-generated-id'));
  const groups: GroupMetadata[] = [];
  for (const group of itemsOf(await reader.call('XINFO', 'GROUPS', key)))
    groups.push(await readGroup(reader, fieldsOf(group), lastId));
  const messages =
    hasMessages && limits !== null && (await listsMessages(reader))
      ? await readMessages(reader, lastId, limits)
      : [];
  const maxDeletedId = idIn(info.get('max-deleted-entry-id'));
  const entriesAdded = integerIn(info.get('entries-added') ?? info.get('length'));
  yield { kind: 'stream', metadata: { lastId, maxDeletedId, entriesAdded, groups, limits, messages } };
  for await (const rows of upTo(reader, lastId, (range, count) => [
    'XRANGE',
    key,
    ...range,
    'COUNT',
    count,
  ])) {
    const entries = rows.map(([id, content]) => {
      const pairs = pairsOf(content);
      return { id: idIn(id), fields: pairs.map(([field]) => field), values: pairs.map(([, value]) => value) };
    });
    yield { kind: 'entries', entries };
  }
}

async function readGroup(
  reader: KeyReader,
  info: ReadonlyMap<Reply, Reply>,
  lastId: StreamId,
): Promise<GroupMetadata> {
  const [{ key }, name] = [reader, info.get('name') as string];
  const consumers = itemsOf(await reader.call('XINFO', 'CONSUMERS', key, name));
  const pending: PendingEntry[] = [];
  for await (const rows of upTo(reader, lastId, (range, count) => ['XPENDING', key, name, ...range, count])) {
    const now = await timeOf(reader.read);
    for (const [id, consumer, idleMs, deliveries] of rows)
      pending.push({
        id: idIn(id),
        consumer: consumer as string,
        deliveredAt: deliveryTime(now, Number(idleMs)),
        deliveries: integerIn(deliveries),
      });
  }
  return {
    name,
    lastId: idIn(info.get('last-delivered-id')),
    entriesRead: integerIn(info.get('entries-read') ?? UNKNOWN_READS),
    consumers: consumers.map((each) => fieldsOf(each).get('name') as string),
    pending,
  };
}

/** An entry that XNACK has released has the delivery time 0, for which Redis shows the idle time -1. */
function deliveryTime(now: number, idleMs: number): number {
  return idleMs < 0 || now - idleMs < CLOCK_ERROR_MS_MAX ? 0 : now - idleMs;
}

async function readMessages(
  reader: KeyReader,
  lastId: StreamId,
  { seconds }: ProducerLimits,
): Promise<Message[]> {
  const oldestId = idOf(Math.max(0, (await timeOf(reader.read)) - 1000 * seconds), 0);
  const messages = new Map<string, Message>();
  let at = 0;
  for await (const page of reader.pages((count) => [PRODUCERS, reader.key, String(at), String(count)])) {
    at += page.length;
    for (const [producer, name, text] of page as readonly [string, string, string][]) {
      const id = idIn(text);
      if (id > lastId) return [...messages.values()];
      if (id >= oldestId) messages.set(`${producer.length} ${producer}${name}`, { producer, name, id });
    }
  }
  return [...messages.values()];
}

/** Yields pages of rows that start with an ID. Redis 6.0 has no exclusive ranges. */
async function* upTo(
  reader: KeyReader,
  lastId: StreamId,
  request: (range: readonly string[], count: string) => string[],
): AsyncGenerator<(readonly Reply[])[]> {
  let from: StreamId | undefined = ZERO_ID;
  const next = (count: number): string[] | null =>
    from === undefined || from > lastId ? null : request([formatId(from), formatId(lastId)], String(count));
  for await (const page of reader.pages(next)) {
    from = nextId(idIn(itemsOf(page.at(-1))[0]));
    yield page.map(itemsOf);
  }
}

function idIn(reply: Reply | undefined): StreamId {
  return (typeof reply === 'string' ? parseId(reply) : undefined) ?? ZERO_ID;
}

/** A reply rounds the largest integer up, out of the range that commands accept. */
function integerIn(reply: Reply | undefined): Integer {
  return Number(reply) < 2 ** 63 ? Number(reply) : 2n ** 63n - 1n;
}
