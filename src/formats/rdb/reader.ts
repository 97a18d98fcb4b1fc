/**
 * Turns a snapshot of Redis into commands: SET for short strings, RESTORE for most values, and several
 * commands for large ones.
 */
import { KIND } from '../../store/rdb/kinds.ts';
import { isString } from '../../store/types/value.ts';
import {
  addingCommands,
  type Command,
  LARGE_BYTES,
  restoreCommand,
  restoringCommands,
  setCommand,
} from '../commands.ts';
import { describeLeased, quoted, type ReadCommand, type ReaderOptions } from '../format.ts';
import { CorruptFile, type Input } from '../input.ts';
import { flatMapRuns } from '../runs.ts';
import { type Part, type Piece, readParts, readVersion } from './parts.ts';
import { decode, portableDump, relabelled } from './values.ts';

/**
 * Values that take more memory than this are also split into several commands, because even a small
 * compressed value may contain more elements than RESTORE accepts.
 */
const LARGE_IN_MEMORY_BYTES: number = 16 * LARGE_BYTES;

/** A collection other than a stream is decoded in pieces of `pieceBytes`, which bounds the memory. */
export async function* readRdb(
  input: Input,
  reading: ReaderOptions,
  pieceBytes: number = LARGE_BYTES,
): AsyncGenerator<Iterable<ReadCommand>> {
  try {
    const parts = readParts(input, await readVersion(input), pieceBytes);
    yield* flatMapRuns(parts, (part) => commandsIn(part, input, reading));
  } catch (error) {
    if (!(error instanceof CorruptFile)) throw error;
    // Unlike a truncated log, a truncated snapshot has no usable prefix, so `wholeTo` is dropped.
    throw new CorruptFile(input.file, error.offset, error.expected, error.found);
  }
}

function commandsIn(part: Part, input: Input, reading: ReaderOptions): Iterable<ReadCommand> {
  const { offset } = part;
  if (part.kind === 'library')
    return [{ args: ['FUNCTION', 'LOAD', 'REPLACE', part.code], database: 0, offset }];
  if (part.kind === 'foreign') reading.leaveOut(part.what, offset);
  else if (part.kind === 'warning') reading.warn?.(part.text, offset);
  else if (part.kind === 'leased') reading.leaveOut(describeLeased(part.key), offset, part.key);
  else {
    const { database, key, expiresAt } = part;
    const first = part.kind === 'string' || part.first;
    if (expiresAt !== null && reading.skipsExpired?.({ database, expiresAt, first })) return [];
    // An expiry time of 0 or less is long past, but no command takes it as that.
    const deadline = expiresAt === null ? null : Math.max(1, Math.min(expiresAt, Number.MAX_SAFE_INTEGER));
    if (part.kind === 'string') return [{ args: setCommand(key, part.value, deadline), database, offset }];
    return withPlace(commandsFor(part, deadline, input, reading), database, offset);
  }
  return [];
}

function* withPlace(commands: Iterable<Command>, database: number, offset: number): Generator<ReadCommand> {
  for (const args of commands) yield { args, database, offset };
}

function* commandsFor(
  piece: Part & Piece,
  deadline: number | null,
  input: Input,
  reading: ReaderOptions,
): Generator<Command> {
  const { key, dump, first, last, usage, offset } = piece;
  const small = first && last && dump.length <= LARGE_BYTES;
  if (small && dump[0] === KIND.string && !reading.check)
    return yield restoreCommand(key, relabelled(dump), deadline, usage);
  const decoded = decode(key, dump);
  if (decoded.kind === 'foreign') return reading.leaveOut(decoded.what, offset, key);
  if (decoded.kind === 'corrupt')
    input.corrupt(
      `the value of ${quoted(key)}, of kind ${dump[0]}, from byte ${offset} on`,
      'none of that kind',
    );
  let adding: Iterable<Command> | null = [];
  if (decoded.kind === 'value') {
    const { value, dropped } = decoded;
    for (const what of dropped) reading.leaveOut(what, offset, key);
    adding =
      small && (isString(value) || value.bytes <= LARGE_IN_MEMORY_BYTES) ? null : addingCommands(key, value);
    if (adding === null)
      return yield* restoringCommands(
        restoreCommand(key, portableDump(dump, decoded), deadline, usage),
        value,
      );
  } else if (first && last) return reading.onEmpty?.();
  if (first) yield ['DEL', key];
  yield* adding;
  if (last && deadline !== null) yield ['PEXPIREAT', key, String(deadline)];
}
