/**
 * The parts of a request that log entries and forwarded requests have in common. These encodings never
 * change: a new format of either kind adds its own fields around them.
 *
 * ```
 * head      := u8                          kind (low 4 bits) | flags (high 4 bits)
 * name      := session  sequence  user     with flag 1      identifies an idempotent write, see `exactly-once.ts`
 *            | key  fingerprint  since     with flag 2      (absent if neither flag is set)
 *            | sender  attempt  position  unacknowledged  since  isResent:u8  count  { audience  receivers }*
 *                                          with both: see `linked-writes.ts`
 * user      := 0 | 1 string
 * watches   := count  { key  version  [database] }*
 * arguments := count  string*              the first is the command's name
 * ```
 *
 * Counts, lengths, versions and numbers are varints. Strings are a length and bytes.
 */
import { arrayFor } from '../base/arguments.ts';
import type { ByteReader, ByteWriter } from '../base/bytes.ts';
import { invariant } from '../base/invariant.ts';
import type { Watch } from '../command.ts';
import { DATABASES_MAX } from '../entry-format.ts';
import type { Once } from '../replicated/exactly-once.ts';
import { type LinkedWrite, NO_RECEIVERS } from '../replicated/linked-writes.ts';

const FLAG = { session: 0x10, key: 0x20 } as const;
/** The bits of a head that indicate which kind of idempotency id follows. */
export const ONCE_BITS: number = FLAG.session | FLAG.key;

/** Writes the head of an operation and its idempotency id, if any. `bits`: the kind and other flags. */
export function writeHead(writer: ByteWriter, bits: number, once: Once | null): void {
  if (once === null) writer.byte(bits);
  else if (once.kind === 'session') {
    writer.byte(bits | FLAG.session);
    writer.varint(once.session);
    writer.varint(once.sequence);
    writeUser(writer, once.user);
  } else if (once.kind === 'link') {
    writer.byte(bits | ONCE_BITS);
    writer.string(once.sender);
    writer.varint(once.attempt);
    writer.varint(once.position);
    writer.varint(once.position - once.acknowledged);
    writer.varint(once.since);
    writer.byte(Number(once.isResent));
    writer.varint(once.receivers.length);
    for (const [audience, count] of once.receivers) {
      writer.string(audience);
      writer.varint(count);
    }
  } else {
    writer.byte(bits | FLAG.key);
    writer.string(once.key);
    writer.string(once.fingerprint);
    writer.varint(once.since ?? 0);
  }
}

/**
 * Reads the idempotency id that follows a head. Returns null if the head's flags indicate none. Old log
 * entries lack `user` or `since`.
 */
export function readOnce(reader: ByteReader, head: number, hasUser = true, hasSince = true): Once | null {
  switch (head & ONCE_BITS) {
    case 0:
      return null;
    case FLAG.session: {
      const session = reader.varint('a session');
      const sequence = reader.sequence('a sequence');
      if (!hasUser) return { kind: 'session', session, sequence };
      return { kind: 'session', session, sequence, user: readUser(reader) };
    }
    case FLAG.key: {
      const key = reader.string('an idempotency key');
      const fingerprint = reader.string('a fingerprint');
      const since = hasSince ? reader.varint('a time') : 0;
      return since === 0 ? { kind: 'key', key, fingerprint } : { kind: 'key', key, fingerprint, since };
    }
    default: {
      const sender = reader.string('a sender');
      const attempt = reader.varint('an attempt');
      const position = reader.varint('a position');
      const acknowledged = position - reader.varint('a length');
      const since = reader.varint('a time');
      const isResent = reader.byte('a flag') !== 0;
      return {
        kind: 'link',
        sender,
        attempt,
        position,
        acknowledged,
        since,
        isResent,
        receivers: readReceivers(reader),
      };
    }
  }
}

function readReceivers(reader: ByteReader): LinkedWrite['receivers'] {
  const length = reader.count('the number of channels', 2);
  if (length === 0) return NO_RECEIVERS;
  return Array.from({ length }, () => [reader.string('a channel'), reader.varint('a count')]);
}

/**
 * Writes a flag for whether there is a user, then the name. The flag distinguishes an empty name from no
 * user.
 */
export function writeUser(writer: ByteWriter, user: string | undefined): void {
  writer.byte(user === undefined ? 0 : 1);
  if (user !== undefined) writer.string(user);
}

export function readUser(reader: ByteReader): string | undefined {
  return reader.byte('the user flag') === 0 ? undefined : reader.string('a user');
}

export function readDatabase(reader: ByteReader, max: number = DATABASES_MAX - 1): number {
  const database = reader.varint('a database');
  return database <= max
    ? database
    : reader.fail(`database number ${database} exceeds the maximum of ${max}`);
}

export function writeWatches(writer: ByteWriter, watches: readonly Watch[], hasDatabases = true): void {
  writer.varint(watches.length);
  for (const { key, version, database = 0 } of watches) {
    writer.string(key);
    writer.varint(version);
    if (hasDatabases) writer.varint(database);
  }
}

export function readWatches(reader: ByteReader, hasDatabases = true): Watch[] {
  const watches: Watch[] = [];
  for (let left = reader.count('the number of watches', 2); left > 0; left--) {
    const watch = { key: reader.string('a watched key'), version: reader.varint('a version') };
    const database = hasDatabases ? readDatabase(reader) : 0;
    watches.push(database === 0 ? watch : { ...watch, database });
  }
  return watches;
}

export function writeArguments(writer: ByteWriter, args: readonly string[]): void {
  invariant(args.length > 0, 'cannot add a command without a name to a batch');
  writer.varint(args.length);
  for (let at = 0; at < args.length; at++) writer.string(args[at] as string);
}

export function readArguments(reader: ByteReader): string[] {
  const count = reader.count('the number of arguments', 1);
  if (count === 0) reader.fail('corrupt command: missing name');
  const args = arrayFor(count);
  args[0] = reader.name('an argument');
  for (let at = 1; at < count; at++) args[at] = reader.string('an argument');
  return args;
}
