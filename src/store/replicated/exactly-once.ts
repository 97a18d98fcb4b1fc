/**
 * Runs an idempotent write only once, however often it is sent (Raft thesis, 6.3). A client that gets no
 * reply, or an unknown outcome, retries the write with the same id. A node that finds this id in the
 * replicated table returns the reply of the first run.
 *
 * A gateway's writes are in `linked-writes.ts`. Other clients have two ways to identify a write:
 * - **Session and sequence number**: a client opens a session and numbers its writes 1, 2, 3, …. The numbers
 *   have no gaps, so every write up to the last number is known to have run, whether or not its reply is
 *   still stored. A session belongs to the user who opened it, is invisible to others, and is deleted with
 *   its user.
 * - **Idempotency key**: any string that the client chooses for this one write. The table keeps the key until
 *   it is evicted, with a fingerprint of the write that distinguishes a retry from accidental reuse of the
 *   key.
 *
 * An unknown key may be new or evicted. To tell them apart, a client sends the same time, `since`, with every
 * attempt of a write. A key is stored with a time of at least `since`, and the *horizon* is the highest time
 * of any evicted key. So an unknown key with `since` above the horizon has never run. That holds for any
 * value of `since`: a wrong clock can cause a rejection, but no second run.
 *
 * Both tables are copied along with migrating slots. Each shard sees only some of a session's sequence
 * numbers, so in a sharded cluster a session records which of its recent numbers have not run, and accepts
 * them in any order.
 *
 * Both tables are part of the replicated state, of snapshots and of the digest. All their changes go through
 * the log, including the LRU order that decides which entries are evicted from a full table.
 */
import { type ByteReader, ByteWriter } from '../base/bytes.ts';
import { FORMAT_OF } from '../entry-format.ts';
import { LruTable } from '../base/lru-table.ts';
import { type DigestTerm, orderedDigest, type StateKind, type StateRecord } from './kind.ts';
import { LINKED_REPLY_BYTES_MAX, LINKED_SHARED_BYTES_MAX, type LinkedWrite } from './linked-writes.ts';

/** Maximum number of sessions. Opening another one evicts the least recently used. */
export const SESSIONS_MAX = 10_000;
/** Number of most recent replies that are stored per session. */
export const SESSION_REPLIES_MAX = 128;
/** Longest reply that is stored, in bytes. For a longer one, the table records only that the write ran. */
export const KEPT_REPLY_BYTES_MAX = 4096;
/** Size limit, including overhead. Applies separately to all sessions and to all idempotency keys. */
export const ONCE_TABLE_BYTES_MAX: number = 64 * 1024 * 1024;
/** Number of idempotency keys that are kept, unless they exceed {@link ONCE_TABLE_BYTES_MAX}. */
export const KEYS_KEPT = 10_000;
/**
 * From log format 10 on, more keys are kept while all fit into this size: about 53,000 with short replies.
 */
const KEYS_KEPT_BYTES = 16 * 1024 * 1024;
/**
 * How far `since` may be ahead of a shard's time, because it may come from another shard. Without a limit,
 * one client could move the horizon into the future.
 */
export const SINCE_AHEAD_MS_MAX = 5000;
/** Maximum number of idempotency keys received from other shards. They never evict this shard's own keys. */
const MIGRATED_KEYS_MAX = 65_536;
/** Longest idempotency key in bytes. */
export const KEY_BYTES_MAX = 255;

/** Approximate overhead of a kept reply in bytes. */
const REPLY_OVERHEAD_BYTES = 32;
/** Placeholder for a reply that is not stored. An encoded reply is never empty. */
const NOT_KEPT = '';
/**
 * Stored instead of a reply that can't be kept, if its request was rolled back. A retry must not get
 * `APPLIED`. It is part of the replicated state, so it must not change.
 */
export const NOT_KEPT_NOT_APPLIED =
  'ERR the request has failed before, and its reply was not stored; not applied';
/**
 * Placeholder for a sequence number that has not run in this shard. No encoded reply starts with this byte.
 */
const NOT_RUN = '\xff';

/** The idempotency id of a write that must not run twice. */
export type Once = NamedWrite | LinkedWrite;

/** An id that the client has chosen. */
export type NamedWrite =
  /** `user`: the author of the write. Missing in older entries. */
  | {
      readonly kind: 'session';
      readonly session: number;
      readonly sequence: number;
      readonly user?: string | undefined;
    }
  /** `since`: in ms since 1970, and above 0. Without it, a write runs again once its key is evicted. */
  | {
      readonly kind: 'key';
      readonly key: string;
      readonly fingerprint: string;
      readonly since?: number | undefined;
    };

/** Returns the longest reply that is stored. `isShared`: whether it passes through another shard. */
export function keptBytesMaxOf({ kind }: Once, isShared = false): number {
  if (kind !== 'link') return KEPT_REPLY_BYTES_MAX;
  return isShared ? LINKED_SHARED_BYTES_MAX : LINKED_REPLY_BYTES_MAX;
}

/** The format and the log time of the open entry. */
interface OpenEntry {
  readonly format: number;
  readonly now: number;
}

/** How to handle an idempotent write. */
export type Verdict =
  | { readonly kind: 'run' }
  /** An encoded reply, see `encoded-reply.ts`. */
  | { readonly kind: 'repeat'; readonly reply: string }
  | { readonly kind: 'refuse'; readonly error: string };

/** The status of a session, as reported to its client. */
export interface SessionInfo {
  /** The sequence that the next write must have. */
  readonly next: number;
  /** The lowest sequence whose reply is kept, or `next` if there is none. */
  readonly oldest: number;
}

interface Session {
  /**
   * The user who owns the session. Null if it was opened in a format that did not record users; the first
   * user who writes in it then becomes the owner.
   */
  owner: string | null;
  /** Sequence of the last write that ran, 0 before the first. */
  last: number;
  /** Encoded replies of the last writes, in order. */
  replies: string[];
  /** Whether a snapshot still reads `replies`. The next change is then made in a copy. */
  shared: boolean;
}

interface Keyed {
  readonly fingerprint: string;
  readonly reply: string;
  /**
   * See {@link timeOfKey}. 0 if the key was stored before log format 10; the horizon already covers those.
   */
  readonly time: number;
}

export const RUN: Verdict = { kind: 'run' };

/** The names are part of the digest. */
const RECORD_TYPE = { session: 2, key: 3, takenKey: 13, horizon: 24 } as const;

export class ExactlyOnceTable implements StateKind {
  readonly recordTypes: readonly number[] = Object.values(RECORD_TYPE);
  readonly #sessions = new LruTable<number, Session>(SESSIONS_MAX, ONCE_TABLE_BYTES_MAX, (id, { last }) => {
    this.hasEvicted = true;
    this.#recordForgotten(id, last);
  });
  /**
   * Whether the open entry has evicted a session, and the highest id of a session whose writes it has
   * forgotten. The end of the entry moves both into the `ShardState`.
   */
  hasEvicted = false;
  forgottenId = 0;
  /** Keys are evicted when both numbers are exceeded. Simulators lower them, on all nodes alike. */
  keysKept: { readonly count: number; readonly bytes: number } = { count: KEYS_KEPT, bytes: KEYS_KEPT_BYTES };
  /** Only `#evictKeys` evicts from these two. */
  readonly #keys = new LruTable<string, Keyed>(Infinity, Infinity);
  readonly #migratedKeys = new LruTable<string, Keyed>(Infinity, Infinity);
  #horizon = 0;
  /**
   * In a sharded cluster: the sessions that were used since the last call of {@link takeUsed}. Not part of
   * the replicated state.
   */
  readonly #used = new Set<number>();

  get sessions(): number {
    return this.#sessions.size;
  }

  get keys(): number {
    return this.#keys.size + this.#migratedKeys.size;
  }

  /** The highest time of a key that may have been evicted, or 0. */
  get horizon(): number {
    return this.#horizon;
  }

  raiseHorizon(time: number): void {
    this.#horizon = Math.max(this.#horizon, time);
  }

  /** Only for test servers, because a retry would run its write again. */
  forgetKeys(): void {
    while (this.#keys.size > 0) this.#keys.evict();
    this.#horizon = 0;
  }

  /** Returns the `since` for a write that starts at `now`. */
  sinceAt(now: number): number {
    return Math.max(now, this.#horizon + 1);
  }

  // --- Opening and closing sessions ------------------------------------------------------------------------

  /** Opens a session. `id` must never have been used before. */
  open(id: number, owner: string | null): void {
    this.#sessions.add(id, { owner, last: 0, replies: [], shared: false }, 0);
  }

  /** Returns false if the user has no such session. */
  close(id: number, user: string | null): boolean {
    return this.#sessionOf(id, user) !== null && this.#sessions.delete(id);
  }

  /** Closes the sessions of deleted users, because new users may be created with the same names. */
  closeAllOf(users: ReadonlySet<string>): void {
    for (const [id, { owner }] of this.#sessions)
      if (owner !== null && users.has(owner)) this.#sessions.delete(id);
  }

  facts(id: number, user: string | null): SessionInfo | null {
    const session = this.#sessionOf(id, user);
    if (session === null) return null;
    return { next: session.last + 1, oldest: session.last - session.replies.length + 1 };
  }

  // --- Writes ----------------------------------------------------------------------------------------------

  /**
   * Decides how to handle a write, and marks its session or key as recently used.
   * `gaps`: whether sequence numbers may be skipped.
   */
  check(once: NamedWrite, entry: OpenEntry, gaps = false): Verdict {
    if (once.kind === 'key') return this.#checkKey(once, entry);
    const user = entry.format < FORMAT_OF.sessionUsers ? null : (once.user ?? null);
    return this.#checkSession(once.session, once.sequence, user, gaps);
  }

  /**
   * Call this after a write ran. `reply`: its encoded reply, or null if that can't be stored. `time`: see
   * {@link Keyed}.
   */
  record(once: NamedWrite, reply: string | null, time = 0): void {
    const kept = reply ?? NOT_KEPT;
    if (once.kind === 'key') {
      const { key, fingerprint } = once;
      this.#keys.add(key, { fingerprint, reply: kept, time }, key.length + fingerprint.length + kept.length);
      // The longer reply of merged calls stands for several keys: see `merged-calls.ts`.
      const count = this.keysKept.count / Math.max(1, Math.ceil(kept.length / KEPT_REPLY_BYTES_MAX));
      this.#evictKeys(this.#keys, count, time === 0 ? 0 : this.keysKept.bytes);
      return;
    }
    const session = this.#sessions.peek(once.session);
    // The write deleted the user who owned the session.
    if (session === undefined) return;
    this.#sessions.grow(once.session, keepReply(session, once.sequence, kept));
  }

  /** Returns the session if `user` may use it. A `user` of null may use any session. */
  #sessionOf(id: number, user: string | null): Session | null {
    const session = this.#sessions.peek(id);
    if (session === undefined) return null;
    return user === null || session.owner === null || session.owner === user ? session : null;
  }

  #checkSession(id: number, sequence: number, user: string | null, gaps: boolean): Verdict {
    const session = this.#sessionOf(id, user);
    if (session === null) return rejection(unknownSession(id));
    this.#sessions.use(id);
    if (gaps && this.#used.size < SESSIONS_MAX) this.#used.add(id);
    session.owner ??= user;
    const { last, replies } = session;
    if (sequence === last + 1) return RUN;
    if (sequence > last) return gaps ? RUN : rejection(sequenceGap(id, sequence, last + 1));
    const reply = replies[sequence - last + replies.length - 1];
    if (reply === NOT_RUN) return RUN;
    if (reply === undefined) return rejection((gaps ? sequenceUnknown : sequenceTooOld)(id, sequence));
    return reply === NOT_KEPT ? rejection(replyNotKept()) : { kind: 'repeat', reply };
  }

  #checkKey(once: Extract<Once, { kind: 'key' }>, { format, now }: OpenEntry): Verdict {
    const { key, fingerprint } = once;
    const known = this.#keys.use(key) ?? this.#migratedKeys.use(key);
    if (known === undefined) return this.#checkSince(sinceOf(once, format), now);
    if (known.fingerprint !== fingerprint) return rejection(KEY_REUSED);
    return known.reply === NOT_KEPT ? rejection(replyNotKept()) : { kind: 'repeat', reply: known.reply };
  }

  #checkSince(since: number | undefined, now: number): Verdict {
    if (since === undefined) return RUN;
    const current = this.sinceAt(now);
    if (since <= this.#horizon) return rejection(horizonError('older than the stored keys', current));
    return since > current + SINCE_AHEAD_MS_MAX ? rejection(horizonError('in the future', current)) : RUN;
  }

  #evictKeys(table: LruTable<string, Keyed>, keptCount: number, keptBytes: number): void {
    while (table.bytes > (table.size > keptCount ? keptBytes : ONCE_TABLE_BYTES_MAX))
      this.raiseHorizon(table.evict().time);
  }

  // --- Other shards ----------------------------------------------------------------------------------------

  takeUsed(): number[] {
    const ids = [...this.#used];
    this.#used.clear();
    return ids;
  }

  /** Marks sessions that another shard has used as the most recently used ones. */
  touch(ids: readonly number[]): void {
    for (const id of ids) this.#sessions.use(id);
  }

  sessionIds(): number[] {
    return Array.from(this.#sessions, ([id]) => id);
  }

  keyNames(): string[] {
    return [...this.#migratedKeys, ...this.#keys].map(([key]) => key);
  }

  recordOfSession(id: number): string | undefined {
    const session = this.#sessions.peek(id);
    return session && sessionBody(new ByteWriter(RECORD_BUFFER_BYTES), id, session);
  }

  recordOfKey(key: string): string | undefined {
    const keyed = this.#keys.peek(key) ?? this.#migratedKeys.peek(key);
    return keyed && keyBody(new ByteWriter(RECORD_BUFFER_BYTES), key, keyed);
  }

  /**
   * Merges the writes that another shard has run in a session, and returns the session's id. `opens`: whether
   * to create the session if it is missing.
   */
  mergeSession(reader: ByteReader, opens: boolean): number {
    const { id, last, replies, owner } = readSession(reader);
    if (opens && this.#sessions.peek(id) === undefined) this.open(id, owner);
    const session = this.#sessions.use(id);
    if (session === undefined) {
      this.#recordForgotten(id, last);
      return id;
    }
    let bytes = 0;
    replies.forEach((reply, at) => (bytes += keepReply(session, last - replies.length + at + 1, reply)));
    this.#sessions.grow(id, bytes);
    return id;
  }

  keepSessions(ids: ReadonlySet<number>): void {
    for (const [id, { last }] of this.#sessions) {
      if (ids.has(id)) continue;
      this.#sessions.delete(id);
      this.#recordForgotten(id, last);
    }
  }

  /** A session without writes may still be opening, and is safe to add again. */
  #recordForgotten(id: number, lastSequence: number): void {
    if (lastSequence > 0) this.forgottenId = Math.max(this.forgottenId, id);
  }

  /** Adds an idempotency key of another shard, and returns it. */
  addMigratedKey(reader: ByteReader, format: number): string {
    // The source may be finalized before this shard, whose older members ignore the time.
    const [key, keyed, bytes] = readKey(reader, format >= FORMAT_OF.idempotencyHorizon);
    if (this.#keys.peek(key) === undefined && this.#migratedKeys.use(key) === undefined)
      this.#migratedKeys.add(key, keyed, bytes);
    this.#evictKeys(this.#migratedKeys, MIGRATED_KEYS_MAX, 0);
    return key;
  }

  // --- Snapshots -------------------------------------------------------------------------------------------

  /**
   * Returns all entries as snapshot records, in LRU order. The records show the table as it is now, even if
   * they are read later, because later changes are copy-on-write.
   */
  records(): Iterable<StateRecord> {
    const sessions = Array.from(this.#sessions, ([id, session]) => {
      session.shared = true;
      return { ...session, id };
    });
    return encodeRecords(
      sessions,
      { key: [...this.#keys], takenKey: [...this.#migratedKeys] },
      this.#horizon,
    );
  }

  get recordCount(): number {
    return this.sessions + this.keys + (this.#horizon === 0 ? 0 : 1);
  }

  digest(): Iterable<DigestTerm> {
    return this.recordCount === 0 ? [] : orderedDigest(this.records(), RECORD_TYPE);
  }

  /** The restored session or key becomes the most recently used one. */
  restore(reader: ByteReader, type: number): void {
    if (type === RECORD_TYPE.session) this.#restoreSession(reader);
    else if (type === RECORD_TYPE.horizon) this.raiseHorizon(reader.varint('a horizon'));
    else this.#restoreKey(reader, type === RECORD_TYPE.key ? this.#keys : this.#migratedKeys);
  }

  #restoreSession(reader: ByteReader): void {
    const { id, owner, last, replies } = readSession(reader);
    if (this.#sessions.peek(id) !== undefined) reader.fail('corrupt snapshot: duplicate session');
    const bytes = replies.reduce((sum, reply) => sum + reply.length + REPLY_OVERHEAD_BYTES, 0);
    this.#sessions.add(id, { owner, last, replies, shared: false }, bytes);
  }

  #restoreKey(reader: ByteReader, table: LruTable<string, Keyed>): void {
    const [key, keyed, bytes] = readKey(reader, true);
    if (table.peek(key) !== undefined) reader.fail('corrupt snapshot: duplicate idempotency key');
    table.add(key, keyed, bytes);
  }
}

/** An older entry does not hold `since`, so the leader must ignore that of its own request too. */
function sinceOf(once: Once, format: number): number | undefined {
  return once.kind === 'key' && format >= FORMAT_OF.idempotencyHorizon ? once.since : undefined;
}

/** Returns the time to which the eviction of the write's key will raise the horizon. */
export function timeOfKey(once: Once, { format, now }: OpenEntry): number {
  return Math.max(now, sinceOf(once, format) ?? 0);
}

/**
 * Stores the reply for a sequence number, unless it already has one or is too old. Returns the number of
 * bytes added.
 */
function keepReply(session: Session, sequence: number, reply: string): number {
  if (session.shared) {
    session.replies = session.replies.slice();
    session.shared = false;
  }
  const { replies } = session;
  let bytes = 0;
  for (let added = Math.min(sequence - session.last, SESSION_REPLIES_MAX); added > 0; added--) {
    bytes += NOT_RUN.length + REPLY_OVERHEAD_BYTES;
    if (replies.push(NOT_RUN) > SESSION_REPLIES_MAX)
      bytes -= (replies.shift()?.length ?? 0) + REPLY_OVERHEAD_BYTES;
  }
  session.last = Math.max(session.last, sequence);
  const at = sequence - session.last + replies.length - 1;
  if (replies[at] !== NOT_RUN) return bytes;
  replies[at] = reply;
  return bytes + reply.length - NOT_RUN.length;
}

function readSession(reader: ByteReader): Omit<Session, 'shared'> & { readonly id: number } {
  const id = reader.varint('a session');
  const last = reader.varint('a sequence');
  const replies: string[] = [];
  for (let left = reader.count('the number of replies', 1); left > 0; left--)
    replies.push(reader.string('a reply'));
  if (replies.length > Math.min(last, SESSION_REPLIES_MAX))
    reader.fail(`corrupt session: ${replies.length} replies for ${last} writes`);
  return { id, last, replies, owner: reader.remaining > 0 ? reader.string('a user') : null };
}

function readKey(reader: ByteReader, readsTime: boolean): [key: string, keyed: Keyed, bytes: number] {
  const key = reader.string('an idempotency key');
  const fingerprint = reader.string('a fingerprint');
  const reply = reader.string('a reply');
  const time = readsTime && reader.remaining > 0 ? reader.varint('a time') : 0;
  return [key, { fingerprint, reply, time }, key.length + fingerprint.length + reply.length];
}

const RECORD_BUFFER_BYTES = 1024;

function* encodeRecords(
  sessions: readonly (Readonly<Session> & { readonly id: number })[],
  keys: Readonly<Record<'key' | 'takenKey', readonly (readonly [key: string, keyed: Keyed])[]>>,
  horizon: number,
): Generator<StateRecord, void, void> {
  const writer = new ByteWriter(RECORD_BUFFER_BYTES);
  for (const session of sessions)
    yield { type: RECORD_TYPE.session, body: sessionBody(writer, session.id, session) };
  for (const type of ['key', 'takenKey'] as const)
    for (const [key, keyed] of keys[type])
      yield { type: RECORD_TYPE[type], body: keyBody(writer, key, keyed) };
  if (horizon === 0) return;
  writer.truncate(0);
  writer.varint(horizon);
  yield { type: RECORD_TYPE.horizon, body: writer.view().toString('latin1') };
}

function sessionBody(writer: ByteWriter, id: number, { last, replies, owner }: Readonly<Session>): string {
  writer.truncate(0);
  writer.varint(id);
  writer.varint(last);
  writer.varint(replies.length);
  for (const reply of replies) writer.string(reply);
  if (owner !== null) writer.string(owner);
  return writer.view().toString('latin1');
}

function keyBody(writer: ByteWriter, key: string, { fingerprint, reply, time }: Keyed): string {
  writer.truncate(0);
  for (const text of [key, fingerprint, reply]) writer.string(text);
  if (time !== 0) writer.varint(time);
  return writer.view().toString('latin1');
}

// --- Errors: each code says what the client can do ---------------------------------------------------------

export function unknownSession(id: number): string {
  return `NOSESSION session ${id} is not known: it was closed, or not used for so long that others took its place; this write was not run, an earlier sending of it may have been`;
}

function sequenceGap(id: number, sequence: number, next: number): string {
  return `SEQGAP sequence ${sequence} was not run: ${next} is the next of session ${id}; send the writes from there on again, after KVORUM.SESSION RESUME ${id} ${next}`;
}

function sequenceTooOld(id: number, sequence: number): string {
  return `SEQOLD sequence ${sequence} of session ${id} was run once, and is not run again; only the replies of the last ${SESSION_REPLIES_MAX} are kept`;
}

function sequenceUnknown(id: number, sequence: number): string {
  return `UNKNOWN outcome: sequence ${sequence} of session ${id} may have run before, and is not run now; with several shards only the last ${SESSION_REPLIES_MAX} numbers are known`;
}

function replyNotKept(): string {
  return `APPLIED the write was run once, and is not run again; its reply is not kept (longer than ${KEPT_REPLY_BYTES_MAX} bytes, or about more than the keys it names)`;
}

function horizonError(problem: string, since: number): string {
  return `HORIZON this attempt was not run, because its Idempotency-Since is ${problem}; unless another attempt has an unknown outcome, send the write again with ${since}`;
}

/** Returns the `since` that the message of a `HORIZON` error proposes. */
export function proposedSince(message: string): number | undefined {
  const digits = / again with (\d+)$/.exec(message)?.[1];
  return digits === undefined ? undefined : Number(digits);
}

const KEY_REUSED =
  'KEYREUSED the idempotency key was used for another command before; this one was not run, use a key of its own';

function rejection(error: string): Verdict {
  return { kind: 'refuse', error };
}
