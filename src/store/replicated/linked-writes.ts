/**
 * Runs each write of a gateway's client once: the third way to identify a write, beside those of
 * `exactly-once.ts`. `server/links/link.ts` explains the protocol.
 *
 * A write is named by its *sender* and by its *position* in the sender's input. Positions only grow, so a
 * write up to the last position has either run, or must not run any more. Each time that the gateway resumes
 * a client, it starts a new *attempt*. The first write of an attempt fences all earlier attempts.
 *
 * A reply is kept until a later write of its sender says that the gateway has it, or until newer replies need
 * the room, or it is too old for any failover. A gateway reuses the senders of its closed clients, so senders
 * are evicted only after many restarts. That raises a horizon, as for idempotency keys.
 */
import { type ByteReader, ByteWriter } from '../base/bytes.ts';
import { LruTable } from '../base/lru-table.ts';
import { type DigestTerm, orderedDigest, type StateKind, type StateRecord } from './kind.ts';

export const SENDERS_MAX = 65_536;
/** Limits all kept replies together, and so each of them. */
export const LINKED_REPLY_BYTES_MAX: number = 64 * 1024 * 1024;
/** Limits the replies that pass through another shard's log: in a migration, or in a two-phase commit. */
export const LINKED_SHARED_BYTES_MAX: number = 1024 * 1024;
const REPLY_AGE_MS_MAX = 600_000;
const REPLY_OVERHEAD_BYTES = 48;
const RECORD_BUFFER_BYTES = 1024;
const RECORD_TYPE = { sender: 29, replies: 30, horizon: 31 } as const;

export interface LinkedWrite {
  readonly kind: 'link';
  readonly sender: string;
  readonly attempt: number;
  readonly position: number;
  /** The gateway has the replies up to this position. */
  readonly acknowledged: number;
  /** A time of the cluster before the first attempt of the write. All attempts have the same. */
  readonly since: number;
  /** Whether an earlier attempt may have had the write. */
  readonly isResent: boolean;
  /**
   * The replies to its PUBLISH commands, which would otherwise differ between nodes. See {@link audienceOf}.
   */
  readonly receivers: readonly (readonly [audience: string, count: number])[];
}

export const NO_RECEIVERS: LinkedWrite['receivers'] = [];

export function audienceOf(channel: string, sharded: boolean): string {
  return `${sharded ? 's' : 'c'}${channel}`;
}

interface Sender {
  attempt: number;
  /** The position of the last write that has run. */
  last: number;
  /** The horizon that the eviction of this sender sets. */
  time: number;
  /** The horizon when this sender was added. Later evictions have lost none of its writes. */
  horizon: number;
}

interface Replies {
  /** In ascending order. */
  readonly positions: number[];
  readonly texts: string[];
}

export const OUTCOME_LOST =
  'UNKNOWN outcome: the gateway has sent this write again after a failover, but the cluster no longer has its reply; it may have run, and was not run again';

export class LinkedWrites implements StateKind {
  readonly recordTypes: readonly number[] = Object.values(RECORD_TYPE);
  horizon = 0;
  readonly #senders: LruTable<string, Sender>;
  readonly #replies = new LruTable<string, Replies>(Infinity, Infinity);
  readonly #replyBytesMax: number;

  constructor(sendersMax: number = SENDERS_MAX, replyBytesMax: number = LINKED_REPLY_BYTES_MAX) {
    this.#replyBytesMax = replyBytesMax;
    this.#senders = new LruTable(sendersMax, Infinity, (name, { time }) => {
      this.#replies.delete(name);
      this.#raiseHorizon(time);
    });
  }

  #raiseHorizon(time: number): void {
    this.horizon = Math.max(this.horizon, time);
  }

  /**
   * Fences the earlier attempts. Returns true if the write may run, and false if it must not and its outcome
   * is unknown. Otherwise returns its encoded reply.
   */
  check(write: LinkedWrite, now: number): boolean | string {
    const sender = this.#senders.use(write.sender) ?? this.#add(write.sender);
    sender.time = Math.max(sender.time, now, write.since);
    this.#dropRepliesBefore(now - REPLY_AGE_MS_MAX);
    if (write.attempt < sender.attempt) return false;
    sender.attempt = write.attempt;
    if (write.position > sender.last) return write.since > sender.horizon;
    const replies = this.#replies.peek(write.sender);
    return replies?.texts[replies.positions.indexOf(write.position)] ?? false;
  }

  /** Call after the write has run. `reply`: null if it can't be kept. */
  record({ sender: name, position, acknowledged }: LinkedWrite, reply: string | null): void {
    const sender = this.#senders.peek(name) ?? this.#add(name);
    sender.last = position;
    const { positions, texts } = this.#repliesOf(name);
    let bytes = 0;
    let count = 0;
    while ((positions[count] ?? Infinity) <= acknowledged) bytes -= bytesOf(texts[count++] ?? '');
    dropFirst(positions, count);
    dropFirst(texts, count);
    if (reply !== null) {
      positions.push(position);
      texts.push(reply);
      bytes += bytesOf(reply);
    }
    this.#grow(name, bytes);
  }

  #dropRepliesBefore(time: number): void {
    for (let name; (name = this.#replies.oldestKey) !== undefined; this.#replies.evict())
      if ((this.#senders.peek(name)?.time ?? 0) >= time) return;
  }

  #add(name: string): Sender {
    const sender = { attempt: 0, last: 0, time: 0, horizon: this.horizon };
    this.#senders.add(name, sender, 0);
    return sender;
  }

  #repliesOf(name: string): Replies {
    let replies = this.#replies.use(name);
    if (replies === undefined) this.#replies.add(name, (replies = { positions: [], texts: [] }), 0);
    return replies;
  }

  #grow(name: string, bytes: number): void {
    this.#replies.grow(name, bytes);
    while (this.#replies.bytes > this.#replyBytesMax) this.#replies.evict();
  }

  // --- Other shards ----------------------------------------------------------------------------------------

  names(): string[] {
    return Array.from(this.#senders, ([name]) => name);
  }

  /** Returns what {@link merge} reads: the sender with as many replies as a migration takes. */
  recordOf(name: string): string | undefined {
    const sender = this.#senders.peek(name);
    if (sender === undefined) return undefined;
    const writer = new ByteWriter(RECORD_BUFFER_BYTES);
    writeSender(writer, name, sender);
    const replies = this.#replies.peek(name);
    if (replies !== undefined) writeReplies(writer, replies, LINKED_SHARED_BYTES_MAX);
    return writer.view().toString('latin1');
  }

  /** Adds what another shard knows of a sender, and returns its name. */
  merge(reader: ByteReader): string {
    const [name, other] = readSender(reader);
    const sender = this.#senders.use(name) ?? this.#add(name);
    for (const field of ['attempt', 'last', 'time', 'horizon'] as const)
      sender[field] = Math.max(sender[field], other[field]);
    this.#mergeReplies(name, reader);
    return name;
  }

  /** The other shard may have evicted any sender, also one that this shard has. */
  mergeHorizon(time: number): void {
    this.#raiseHorizon(time);
    for (const [, sender] of this.#senders) sender.horizon = Math.max(sender.horizon, time);
  }

  #mergeReplies(name: string, reader: ByteReader): void {
    const { positions, texts } = this.#repliesOf(name);
    let bytes = 0;
    while (reader.remaining > 0) {
      const [position, text] = [reader.varint('a position'), reader.string('a reply')];
      const before = positions.findLastIndex((each) => each <= position);
      if (positions[before] === position) continue;
      positions.splice(before + 1, 0, position);
      texts.splice(before + 1, 0, text);
      bytes += bytesOf(text);
    }
    this.#grow(name, bytes);
  }

  // --- Snapshots -------------------------------------------------------------------------------------------

  get recordCount(): number {
    return this.#senders.size + this.#replies.size + (this.horizon === 0 ? 0 : 1);
  }

  records(): Iterable<StateRecord> {
    return encodeRecords(
      Array.from(this.#senders, ([name, sender]) => [name, { ...sender }]),
      Array.from(this.#replies, ([name, { positions, texts }]) => [
        name,
        { positions: [...positions], texts: [...texts] },
      ]),
      this.horizon,
    );
  }

  digest(): Iterable<DigestTerm> {
    return this.recordCount === 0 ? [] : orderedDigest(this.records(), RECORD_TYPE);
  }

  restore(reader: ByteReader, type: number): void {
    if (type === RECORD_TYPE.horizon) return this.#raiseHorizon(reader.varint('a horizon'));
    if (type === RECORD_TYPE.replies) return this.#mergeReplies(reader.string('a sender'), reader);
    const [name, sender] = readSender(reader);
    if (this.#senders.peek(name) !== undefined) reader.fail('corrupt snapshot: duplicate sender');
    this.#senders.add(name, sender, 0);
  }
}

function bytesOf(reply: string): number {
  return reply.length + REPLY_OVERHEAD_BYTES;
}

/** Unlike `splice`, allocates nothing. */
function dropFirst(items: unknown[], count: number): void {
  if (count > 0) items.copyWithin(0, count).length -= count;
}

function* encodeRecords(
  senders: readonly (readonly [name: string, sender: Sender])[],
  replies: readonly (readonly [name: string, replies: Replies])[],
  horizon: number,
): Generator<StateRecord, void> {
  const writer = new ByteWriter(RECORD_BUFFER_BYTES);
  const take = (type: number): StateRecord => {
    const body = writer.view().toString('latin1');
    writer.truncate(0);
    return { type, body };
  };
  for (const [name, sender] of senders) {
    writeSender(writer, name, sender);
    yield take(RECORD_TYPE.sender);
  }
  for (const [name, each] of replies) {
    writer.string(name);
    writeReplies(writer, each, Infinity);
    yield take(RECORD_TYPE.replies);
  }
  if (horizon === 0) return;
  writer.varint(horizon);
  yield take(RECORD_TYPE.horizon);
}

function writeSender(writer: ByteWriter, name: string, { attempt, last, time, horizon }: Sender): void {
  writer.string(name);
  for (const number of [attempt, last, time, horizon]) writer.varint(number);
}

function readSender(reader: ByteReader): [name: string, sender: Sender] {
  const name = reader.string('a sender');
  const [attempt, last] = [reader.varint('an attempt'), reader.varint('a position')];
  return [name, { attempt, last, time: reader.varint('a time'), horizon: reader.varint('a horizon') }];
}

/** Leaves out the replies that would exceed `bytesMax`. */
function writeReplies(writer: ByteWriter, { positions, texts }: Replies, bytesMax: number): void {
  texts.forEach((text, at) => {
    if (writer.length + text.length > bytesMax) return;
    writer.varint(positions[at] ?? 0);
    writer.string(text);
  });
}
