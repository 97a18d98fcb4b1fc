/**
 * Encodes the requests that a follower forwards to the leader, and their outcomes.
 *
 * ```
 * requests := format:u8  count  request*      2: requests and idempotency identifiers have users
 *                                             3: requests and their watches have databases
 *                                             4: requests have limits for their replies, and origins
 *                                             5: idempotency keys have `since`
 *                                             6: the outcomes have format 2, and positions on demand
 * request  := head:u8  name  asker  limits  origin  body      head and name as in the store's `batch.ts`; format 1: no asker
 *   asker                 := user  index  flags:u8  database       see `writeUser` and {@link Sender}
 *   flags                 := 1 may need a password | 2 needs the position of its reply | 4 CLIENT NO-TOUCH
 *                          | 8 watches keys               from log format 12 on
 *   limits                := previous  replyBytesMax               see `reply-limits.ts`
 *   origin                := 0 | 1 arguments       the client's address and name, unless it is a fast read
 *   command     (kind 1) := arguments
 *   transaction (kind 2) := watches  count  arguments*
 *   watch       (kind 3) := arguments                     the keys
 *   waiting     (kind 4) := again:u8  arguments           a command that may block; 1: its client is blocked
 * outcomes := format:u8  notice  count  outcome*          one for each request, in order
 *   notice                := term  appliedIndex           from format 2 on; see `engine/reply-position.ts`
 * outcome  := 0 reply | 1 cached reply to a retry | 2 not run | 3 run, reply too long
 *           | 4 watches, +OK | 5 still blocked
 *           | 6 blocked: its keys as watches, timeout in ms:f64, arguments of the retry | 7 unknown
 *           | 8 not run, as its slot belongs to another shard
 *           | 9 postponed: size of the withheld reply, or 0 | 10 as 3, with the size      from format 4 on
 *           | 11 as 0, followed by the time that the request took, in µs                from format 5 on
 *           | 12 entryBoundaries  writeNumber  writes, followed by 0, 1 or 11            from format 6 on
 *           | 13 stream  size, followed by 0, 1, 11 or 12 with an empty reply    from format 6 on
 * ```
 */
import { ByteReader, ByteWriter, FormatError, VARINT_BYTES_MAX } from '../../store/base/bytes.ts';
import {
  ONCE_BITS,
  readArguments,
  readDatabase,
  readOnce,
  readUser,
  readWatches,
  writeArguments,
  writeHead,
  writeUser,
  writeWatches,
} from '../../store/encoding/batch.ts';
import type { Watch } from '../../store/command.ts';
import { withoutOwner } from '../../store/commands/on-behalf.ts';
import { FORMAT_OF_ALL, FORMAT_OF } from '../../store/entry-format.ts';
import type { Once } from '../../store/replicated/exactly-once.ts';
import {
  BACKPRESSURE,
  NOT_LEADER,
  type NotRun,
  type Outcome,
  UNKNOWN,
  WRONG_SHARD,
} from '../engine/outcome.ts';
import type { CommitNotice, ReplyPosition } from '../engine/reply-position.ts';
import { isWrite, type Request, slowCallsOf } from '../engine/request.ts';
import { type ClientLimits, LimitWriter, readLimits } from './reply-limits.ts';
import { allocating } from '../../memory/garbage.ts';

const FORMAT_VERSION = 1;
const OUTCOMES_VERSION_WITH_NOTICE = 2;
const SENDER_FLAG = { mayNeedPassword: 1, needsPosition: 2, noTouch: 4, isWatching: 8 } as const;

/** What the requests of a forwarding format contain, and what their sender accepts in the outcomes. */
export interface Features {
  /** The log entry format whose encoding of idempotency identifiers and watches is used. */
  readonly entryFormat: number;
  readonly hasLimits: boolean;
  readonly hasTimes: boolean;
  readonly hasNotice: boolean;
  readonly hasStreams: boolean;
}

const NO_FEATURES = { hasLimits: false, hasTimes: false, hasNotice: false, hasStreams: false };
/** A row for each forwarding format, from 1 on. */
const FEATURES: readonly Features[] = [
  { entryFormat: FORMAT_OF_ALL, ...NO_FEATURES },
  { entryFormat: FORMAT_OF.sessionUsers, ...NO_FEATURES },
  { entryFormat: FORMAT_OF.databases, ...NO_FEATURES },
  { entryFormat: FORMAT_OF.replyLimits, ...NO_FEATURES, hasLimits: true },
  { entryFormat: FORMAT_OF.idempotencyHorizon, ...NO_FEATURES, hasLimits: true, hasTimes: true },
  {
    entryFormat: FORMAT_OF.forwardingChannel,
    hasLimits: true,
    hasTimes: true,
    hasNotice: true,
    hasStreams: true,
  },
];
const KIND = { command: 1, transaction: 2, watch: 3, waiting: 4 } as const;
const OUTCOME = {
  reply: 0,
  repeated: 1,
  notRun: 2,
  tooLong: 3,
  watches: 4,
  waitsAgain: 5,
  waits: 6,
  unknown: 7,
  wrongShard: 8,
  postponed: 9,
  measured: 10,
  timed: 11,
  position: 12,
  streamed: 13,
} as const;
const NO_ORIGIN: readonly string[] = [];
const NAME_BYTES_MAX = 128;
/** The leader copies a reply when it encodes it, joins it with the others, and adds the header. */
const REPLY_COPIES = 3;
const BUFFER_BYTES = 16 * 1024;

/** A request that can be forwarded: one that needs the leader. */
export type ForwardableRequest = Exclude<Request, { kind: 'text' }>;

/**
 * The user whose permissions apply to a request, as known to a node that has applied the log up to
 * `appliedIndex`.
 */
export interface Sender {
  readonly user: string;
  readonly appliedIndex: number;
  /** See {@link ClientIdentity.mayNeedPassword}. */
  readonly mayNeedPassword: boolean;
  readonly needsPosition?: true;
  readonly noTouch?: true;
  readonly isWatching?: true;
}

/**
 * A decoded request whose commands are not looked up yet. `sender`: `null` if the permissions were already
 * checked.
 */
export type DecodedRequest = {
  readonly sender: Sender | null;
  readonly database: number;
  readonly limits: ClientLimits | null;
  /** The address and the name of the client, for SLOWLOG and the log. May be empty. */
  readonly origin: readonly string[];
} & (
  | {
      readonly kind: 'command';
      readonly once: Once | null;
      readonly args: readonly string[];
      /** Whether the client may block, or is blocked already. */
      readonly waits: 'no' | 'may' | 'again';
    }
  | {
      readonly kind: 'transaction';
      readonly once: Once | null;
      readonly watches: readonly Watch[];
      readonly calls: readonly (readonly string[])[];
    }
  | { readonly kind: 'watch'; readonly keys: readonly string[] }
);

/** A reply that has to be fetched: see `reply-streams.ts`. */
export interface StreamedReply {
  readonly stream: number;
  readonly bytes: number;
}

/** An {@link Outcome} on its way between nodes, where it includes the reply. */
export type ForwardedOutcome =
  /** `reply`: encoded, see the store's `encoded-reply.ts`. `microseconds`: missing unless it was timed. */
  | {
      readonly kind: 'reply';
      readonly reply: Uint8Array;
      readonly repeated: boolean;
      readonly microseconds?: number;
      readonly position?: ReplyPosition;
      /** If set, `reply` is empty. */
      readonly streamed?: StreamedReply | undefined;
    }
  /** Run, but the reply exceeds the sender's limit, or that of a format without reply streams. */
  | { readonly kind: 'tooLong'; readonly bytes?: number }
  /** `withheldBytes`: set if the request is postponed; the size of its withheld reply, or 0. */
  | (NotRun & { readonly withheldBytes?: number })
  | Extract<Outcome, { kind: 'unknown' | 'watched' | 'blocked' }>;

/**
 * Whether the leader checks the user's permissions. A leader of an older release runs everything it receives.
 * `format`: the newest log entry format that all members can read.
 */
export function leaderChecksPermissions(format: number): boolean {
  return format >= FORMAT_OF.sessionUsers;
}

/**
 * `format`: see {@link leaderChecksPermissions}. `appliedIndex`: see {@link Sender}. `memoryShare`: see
 * {@link LimitWriter}.
 */
export function encodeRequests(
  requests: readonly ForwardableRequest[],
  format: number,
  appliedIndex: number,
  memoryShare: number = 1,
): Uint8Array {
  const writer = new ByteWriter(BUFFER_BYTES);
  const owned = leaderChecksPermissions(format);
  writer.byte(FORMAT_VERSION + FEATURES.findLastIndex(({ entryFormat }) => entryFormat <= format));
  writer.varint(requests.length);
  const limits = format >= FORMAT_OF.replyLimits ? new LimitWriter(memoryShare) : null;
  const writeSender = (request: ForwardableRequest): void => {
    const { client, database = 0 } = request;
    if (!owned) return;
    writeUser(writer, client.identity.userName);
    writer.varint(appliedIndex);
    const { mayNeedPassword, consistency } = client.identity;
    const needsPosition = format >= FORMAT_OF.forwardingChannel && consistency?.receivesPushes === true;
    const noTouch = format >= FORMAT_OF.forwardingChannel && client.identity.noTouch === true;
    const isWatching = format >= FORMAT_OF.readLease && client.identity.isWatching === true;
    writer.byte(
      (mayNeedPassword ? SENDER_FLAG.mayNeedPassword : 0) |
        (needsPosition ? SENDER_FLAG.needsPosition : 0) |
        (noTouch ? SENDER_FLAG.noTouch : 0) |
        (isWatching ? SENDER_FLAG.isWatching : 0),
    );
    if (format >= FORMAT_OF.databases) writer.varint(database);
    if (limits === null) return;
    limits.write(writer, request);
    writeOrigin(writer, request);
  };
  for (const request of requests) {
    switch (request.kind) {
      case 'command':
        writeHead(writer, request.waits === undefined ? KIND.command : KIND.waiting, request.once, format);
        writeSender(request);
        if (request.waits !== undefined) writer.byte(request.waits.again ? 1 : 0);
        writeArguments(writer, owned ? request.args : withoutOwner(request.args));
        break;
      case 'transaction':
        writeHead(writer, KIND.transaction, request.once, format);
        writeSender(request);
        writeWatches(writer, request.watches, format);
        writer.varint(request.calls.length);
        for (const { args } of request.calls) writeArguments(writer, args);
        break;
      case 'watch':
        writeHead(writer, KIND.watch, null, format);
        writeSender(request);
        writeArguments(writer, request.keys);
    }
  }
  return writer.view();
}

/** Throws a {@link FormatError} if the bytes are not valid requests. */
export function decodeRequests(bytes: Uint8Array): DecodedRequest[] {
  const reader = new ByteReader(bytes);
  const version = readVersion(reader, FEATURES.length);
  const { entryFormat: format, hasLimits } = featuresOf(bytes);
  return readItems(reader, 2, () => {
    const head = reader.byte('a request');
    const once = readOnce(reader, head, format);
    const sender = version === FORMAT_VERSION ? null : readSender(reader);
    const database = format >= FORMAT_OF.databases ? readDatabase(reader) : 0;
    const limits = hasLimits ? readLimits(reader) : null;
    const origin = hasLimits ? readOrigin(reader) : NO_ORIGIN;
    const kind = head & ~ONCE_BITS;
    switch (kind) {
      case KIND.command:
      case KIND.waiting: {
        const waits = kind === KIND.command ? 'no' : reader.byte('whether a client waits') ? 'again' : 'may';
        const args = readArguments(reader);
        return { kind: 'command', sender, database, limits, origin, once, args, waits };
      }
      case KIND.transaction: {
        const watches = readWatches(reader, format);
        const calls: string[][] = [];
        for (let left = reader.count('the number of calls', 2); left > 0; left--)
          calls.push(readArguments(reader));
        return { kind: 'transaction', sender, database, limits, origin, once, watches, calls };
      }
      case KIND.watch:
        return { kind: 'watch', sender, database, limits, origin, keys: readArguments(reader) };
      default:
        return reader.fail(`corrupt forwarded request: unknown type ${head}`);
    }
  });
}

/** Throws a {@link FormatError} if the format of these encoded requests is unknown. */
export function featuresOf(requests: Uint8Array): Features {
  return FEATURES[readVersion(new ByteReader(requests), FEATURES.length) - FORMAT_VERSION] as Features;
}

function writeOrigin(writer: ByteWriter, request: Request): void {
  const { identity } = request.client;
  // Any write can break a lock, which the audit trail records.
  const mayBeLogged = request.kind === 'transaction' || isWrite(request) || slowCallsOf(request) > 0;
  writer.byte(mayBeLogged ? 1 : 0);
  if (!mayBeLogged) return;
  // As `writeArguments` does, but without an array.
  writer.varint(2);
  writer.string(identity.remoteAddress);
  writer.string(identity.name.slice(0, NAME_BYTES_MAX));
}

function readOrigin(reader: ByteReader): readonly string[] {
  return reader.byte('whether a request has an origin') === 0 ? NO_ORIGIN : readArguments(reader);
}

function readSender(reader: ByteReader): Sender | null {
  const user = readUser(reader);
  const appliedIndex = reader.varint('an index');
  const flags = reader.byte('the flags of a sender');
  if (user === undefined) return null;
  let sender: Sender = { user, appliedIndex, mayNeedPassword: (flags & SENDER_FLAG.mayNeedPassword) !== 0 };
  if ((flags & SENDER_FLAG.noTouch) !== 0) sender = { ...sender, noTouch: true };
  if ((flags & SENDER_FLAG.isWatching) !== 0) sender = { ...sender, isWatching: true };
  return (flags & SENDER_FLAG.needsPosition) === 0 ? sender : { ...sender, needsPosition: true };
}

export function encodeOutcomes(
  outcomes: readonly ForwardedOutcome[],
  notice: CommitNotice | null = null,
): Uint8Array {
  let bytes = BUFFER_BYTES;
  for (const outcome of outcomes)
    if (outcome.kind === 'reply') bytes += VARINT_BYTES_MAX + outcome.reply.length;
  allocating(REPLY_COPIES * bytes);
  const writer = new ByteWriter(bytes);
  writer.byte(notice === null ? FORMAT_VERSION : OUTCOMES_VERSION_WITH_NOTICE);
  if (notice !== null) {
    writer.varint(notice.term);
    writer.varint(notice.index);
  }
  writer.varint(outcomes.length);
  for (const outcome of outcomes) {
    switch (outcome.kind) {
      case 'reply':
        if (outcome.streamed !== undefined) writeStreamed(writer, outcome.streamed);
        if (outcome.position !== undefined) writePosition(writer, outcome.position);
        if (outcome.microseconds !== undefined) writer.byte(OUTCOME.timed);
        else writer.byte(outcome.repeated ? OUTCOME.repeated : OUTCOME.reply);
        writer.varint(outcome.reply.length);
        writer.bytes(outcome.reply);
        if (outcome.microseconds !== undefined) writer.varint(outcome.microseconds);
        break;
      case 'notRun':
        if (outcome.reason === 'wrongShard') writer.byte(OUTCOME.wrongShard);
        else writer.byte(outcome.withheldBytes === undefined ? OUTCOME.notRun : OUTCOME.postponed);
        if (outcome.withheldBytes !== undefined) writer.varint(outcome.withheldBytes);
        break;
      case 'tooLong':
        writer.byte(outcome.bytes === undefined ? OUTCOME.tooLong : OUTCOME.measured);
        if (outcome.bytes !== undefined) writer.varint(outcome.bytes);
        break;
      case 'unknown':
        writer.byte(OUTCOME.unknown);
        break;
      case 'watched':
        writer.byte(OUTCOME.watches);
        writeWatches(writer, outcome.watches, FORMAT_OF_ALL);
        break;
      case 'blocked':
        writer.byte(outcome.wait === null ? OUTCOME.waitsAgain : OUTCOME.waits);
        if (outcome.wait === null) break;
        writeWatches(writer, outcome.seen, FORMAT_OF_ALL);
        writer.double(outcome.wait.timeoutMs);
        writeArguments(writer, outcome.wait.retry);
    }
  }
  return writer.view();
}

function writeStreamed(writer: ByteWriter, { stream, bytes }: StreamedReply): void {
  writer.byte(OUTCOME.streamed);
  writer.varint(stream);
  writer.varint(bytes);
}

function writePosition(writer: ByteWriter, { entryBoundaries, writeNumber, writes }: ReplyPosition): void {
  writer.byte(OUTCOME.position);
  writer.varint(entryBoundaries);
  writer.varint(writeNumber);
  writer.varint(writes);
}

/** Throws a {@link FormatError} if the bytes are not valid outcomes. */
export function decodeOutcomes(bytes: Uint8Array): ForwardedOutcome[] {
  const reader = new ByteReader(bytes);
  readNotice(reader);
  return readItems(reader, 1, readStreamedOutcome);
}

/** Reads the header of encoded outcomes. Returns null if their format has no commit notice. */
export function readNotice(reader: ByteReader): CommitNotice | null {
  if (readVersion(reader, OUTCOMES_VERSION_WITH_NOTICE) === FORMAT_VERSION) return null;
  return { term: reader.varint('a term'), index: reader.varint('an index') };
}

function readStreamedOutcome(reader: ByteReader): ForwardedOutcome {
  if (reader.peek() !== OUTCOME.streamed) return readPositionedOutcome(reader);
  reader.byte('an outcome');
  const streamed = { stream: reader.varint('a stream'), bytes: reader.varint('a size') };
  const outcome = readPositionedOutcome(reader);
  if (outcome.kind === 'reply') return { ...outcome, streamed };
  return reader.fail('corrupt forwarded outcome: a stream without a reply');
}

function readPositionedOutcome(reader: ByteReader): ForwardedOutcome {
  const tag = reader.byte('an outcome');
  if (tag !== OUTCOME.position) return readOutcome(reader, tag);
  const position = {
    entryBoundaries: reader.varint('a position'),
    writeNumber: reader.varint('a write number'),
    writes: reader.varint('a number of writes'),
  };
  const outcome = readOutcome(reader, reader.byte('an outcome'));
  if (outcome.kind === 'reply') return { ...outcome, position };
  return reader.fail('corrupt forwarded outcome: a position without a reply');
}

function readOutcome(reader: ByteReader, tag: number): ForwardedOutcome {
  switch (tag) {
    case OUTCOME.reply:
    case OUTCOME.repeated:
      return { kind: 'reply', reply: reader.bytes('a reply'), repeated: tag === OUTCOME.repeated };
    case OUTCOME.timed:
      return {
        kind: 'reply',
        reply: reader.bytes('a reply'),
        repeated: false,
        microseconds: reader.varint('a time'),
      };
    case OUTCOME.notRun:
      return NOT_LEADER;
    case OUTCOME.postponed:
      return { ...BACKPRESSURE, withheldBytes: reader.varint('a size') };
    case OUTCOME.measured:
      return { kind: 'tooLong', bytes: reader.varint('a size') };
    case OUTCOME.wrongShard:
      return WRONG_SHARD;
    case OUTCOME.tooLong:
      return { kind: 'tooLong' };
    case OUTCOME.unknown:
      return UNKNOWN;
    case OUTCOME.watches:
      return { kind: 'watched', watches: readWatches(reader, FORMAT_OF_ALL) };
    case OUTCOME.waitsAgain:
      return { kind: 'blocked', wait: null, seen: [] };
    case OUTCOME.waits: {
      const seen = readWatches(reader, FORMAT_OF_ALL);
      const timeoutMs = reader.double('a timeout');
      const wait = { keys: seen.map(({ key }) => key), timeoutMs, retry: readArguments(reader) };
      return { kind: 'blocked', wait, seen };
    }
    default:
      return reader.fail(`corrupt forwarded outcome: unknown tag ${tag}`);
  }
}

function readVersion(reader: ByteReader, versionMax: number): number {
  const version = reader.byte('the format version');
  if (version < FORMAT_VERSION || version > versionMax)
    throw new FormatError(`unsupported forwarding format ${version}`, 0);
  return version;
}

function readItems<Item>(reader: ByteReader, itemBytes: number, read: (reader: ByteReader) => Item): Item[] {
  const items: Item[] = [];
  for (let left = reader.count('the number of items', itemBytes); left > 0; left--) items.push(read(reader));
  if (reader.remaining > 0) reader.fail(`corrupt forwarding message: ${reader.remaining} trailing bytes`);
  return items;
}
