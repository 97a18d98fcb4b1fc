/** What `kvorum undo` needs of a node: a condition for its writes, and a line in the audit trail. */
import * as zlib from 'node:zlib';
import { ByteWriter } from '../base/bytes.ts';
import { meter } from '../base/meter.ts';
import type { DataCommand } from '../command.ts';
import type { Context } from '../context.ts';
import { FORMAT_OF } from '../entry-format.ts';
import { rejectWith } from '../errors.ts';
import type { Entry } from '../keyspace/entry.ts';
import type { Stream } from '../types/stream.ts';
import { integerArgument } from './option-reader.ts';
import { NO_KEYS } from './positions.ts';
import { commandsOf } from './rows.ts';

export const UNDO_COMMANDS = { condition: 'kvorum.unchanged', audit: 'kvorum.undo' } as const;
export const CHANGED_CODE = 'CHANGED';
const CHUNK_BYTES = 64 * 1024;

/** Returns 0 unless the key holds a stream, whose consumer groups change without a new version. */
export function streamChecksumOf(entry: Entry | undefined): number {
  if (entry?.type !== 'stream') return 0;
  const stream = entry.value as Stream;
  const writer = new ByteWriter(1024);
  let checksum = 0;
  for (let cursor: number | null = 0; cursor !== null; writer.truncate(0)) {
    cursor = stream.encode(cursor, writer, CHUNK_BYTES);
    checksum = zlib.crc32(writer.view(), checksum);
    meter.progress(writer.length);
  }
  return checksum;
}

/** Unlike WATCH, this compares with a version from the archived log, so it covers the time since then. */
function requireUnchanged(
  { keyspace, now }: Context,
  [, key = '', version, checksum]: readonly string[],
): void {
  if (
    !keyspace.isUnchanged(key, now, Number(integerArgument(version))) ||
    streamChecksumOf(keyspace.find(key, now)) !== integerArgument(checksum)
  )
    rejectWith(`${CHANGED_CODE} a key no longer has the expected version`);
}

const shared = { since: '7.0.0', clusterVersion: FORMAT_OF.authors, estimate: null } as const;

export const undoCommands: readonly DataCommand[] = commandsOf('generic', [
  {
    ...shared,
    name: UNDO_COMMANDS.condition,
    arity: 4,
    flags: ['readonly', 'admin', 'noscript'],
    categories: ['admin', 'slow', 'dangerous'],
    keyUse: 'RO access',
    usage: '<key> <state> <checksum>',
    summary:
      'For kvorum undo: rejects its transaction if a key has changed since the end of the archived log',
    complexity: 'O(N) where N is the size of a stream, otherwise O(1)',
    precondition: requireUnchanged,
    needsTransaction: true,
    run: (_context, _args, reply) => reply.ok(),
  },
  {
    ...shared,
    name: UNDO_COMMANDS.audit,
    arity: -2,
    flags: ['write', 'admin', 'noscript', 'no_multi'],
    categories: ['admin', 'slow', 'dangerous'],
    keys: NO_KEYS,
    anywhere: true,
    audit: 'operations',
    onFullDisk: 'accepted',
    usage: '<word> [<word> ...]',
    summary: 'For kvorum undo: adds its description to the audit trail, and changes nothing',
    complexity: 'O(1)',
    run: (_context, _args, reply) => reply.ok(),
  },
]);
