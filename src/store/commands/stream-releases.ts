/** XNACK: takes pending entries from their consumers, so that any consumer can claim them at once. */
import { cString } from '../base/c-string.ts';
import { addWrapping, type Integer } from '../base/integer.ts';
import type { DataCommand, Run } from '../command.ts';
import { entryAs } from '../context.ts';
import { FORMAT_OF } from '../entry-format.ts';
import { rejectWith } from '../errors.ts';
import { DELIVERIES_MAX } from '../types/stream-group.ts';
import type { StreamId } from '../types/stream-id.ts';
import { Stream } from '../types/stream.ts';
import { OptionReader } from './option-reader.ts';
import { commandsOf } from './rows.ts';
import { noKeyOrGroup, parseIds } from './stream-arguments.ts';

/** Returns the delivery count of an entry after its release. */
type Mode = (deliveries: Integer) => Integer;

const MODES = new Map<string, Mode>([
  ['silent', (deliveries) => (deliveries === 0 ? 0 : addWrapping(deliveries, -1))],
  ['fail', (deliveries) => deliveries],
  ['fatal', () => DELIVERIES_MAX],
]);

const ID_COUNT_MAX = 0x7fff_ffff;
const NO_ID_COUNT = 'ERR numids must be a positive integer';

interface ReleaseOptions {
  readonly mode: Mode;
  readonly ids: readonly StreamId[];
  /** RETRYCOUNT, which overrides the mode. */
  readonly deliveries: Integer | null;
  readonly force: boolean;
}

function parseRelease(args: readonly string[]): ReleaseOptions {
  const reader = new OptionReader(args, 3);
  const mode = MODES.get(reader.word()) ?? rejectWith('ERR mode must be SILENT, FAIL, or FATAL');
  let texts: string[] | null = null;
  let deliveries: Integer | null = null;
  let force = false;
  while (reader.left > 0) {
    const word = reader.word();
    if (word === 'force') force = true;
    else if (word === 'ids' && reader.left > 0) {
      const length = reader.clamped(NO_ID_COUNT);
      if (length < 1 || length > ID_COUNT_MAX) rejectWith(NO_ID_COUNT);
      if (length > reader.left) rejectWith("ERR number of IDs doesn't match numids");
      texts = Array.from({ length }, () => reader.value());
    } else if (word === 'retrycount' && reader.left > 0) {
      deliveries = reader.integer();
      if (deliveries < 0) rejectWith('ERR Invalid RETRYCOUNT value, must be >= 0');
    } else rejectWith(`ERR Unrecognized XNACK option '${cString(reader.written)}'`);
  }
  const ids = parseIds(texts ?? rejectWith('ERR syntax error, expected IDS keyword'));
  return { mode, ids, deliveries, force };
}

const runXnack: Run = (context, args, reply) => {
  const [, key = '', name = ''] = args;
  const entry = entryAs(context, key, Stream);
  let group = entry?.value.group(name);
  if (entry === undefined || group === undefined) rejectWith(noKeyOrGroup(key, name));
  const { mode, ids, deliveries, force } = parseRelease(args);
  let released = 0;
  for (const id of ids) {
    const pending = group.pendingOf(id);
    if (pending === undefined && !(force && entry.value.has(id))) continue;
    if (released++ === 0) {
      context.keyspace.change(key, entry, true);
      group = entry.value.ownGroup(group);
    }
    group.release(id, deliveries ?? mode(pending?.deliveries ?? 0));
  }
  // Wakes clients that are blocked with CLAIM.
  if (released > 0) context.keyspace.changed(key);
  reply.integer(released);
};

export const streamReleaseCommands: readonly DataCommand[] = commandsOf('stream', [
  {
    name: 'xnack',
    arity: -7,
    flags: ['write', 'fast'],
    keyUse: 'RW update',
    takesLittle: true,
    clusterVersion: FORMAT_OF.releasedEntries,
    usage: '<key> <group> SILENT|FAIL|FATAL IDS <numids> <id> [<id> ...] [RETRYCOUNT <count>] [FORCE]',
    summary: 'Releases pending entries, so that any consumer can claim them at once',
    since: '8.8.0',
    complexity: 'O(log N) per id',
    run: runXnack,
  },
]);
