/** Describes the value in a dump as a canonical string, which is the same whichever server wrote the dump. */
import { isIntact, valueOf } from '../../src/store/rdb/restore.ts';
import { dumpOf } from '../../src/store/rdb/dump.ts';
import { Hash } from '../../src/store/types/hash.ts';
import { MemberSet } from '../../src/store/types/set.ts';
import { Stream } from '../../src/store/types/stream.ts';
import type { Value } from '../../src/store/types/value.ts';

/** Earlier than all expiry times, so that expired fields count as well. */
const BEGINNING = 0;

export function meaningOf(dump: string): string {
  const bytes = Buffer.from(dump, 'latin1');
  const value = isIntact(bytes) ? valueOf(bytes) : undefined;
  if (value === undefined) return `not a valid dump: ${JSON.stringify(dump)}`;
  return textOf(value);
}

function textOf(value: Value): string {
  // Sort the elements of sets and hashes, whose order differs between servers.
  if (value instanceof MemberSet || value instanceof Hash) {
    const members: string[] = [];
    if (value instanceof MemberSet) value.visit((name) => void members.push(name));
    else
      value.visit(BEGINNING, ({ name, value: text, expiresAt }) => {
        members.push(JSON.stringify([name, text, expiresAt]));
      });
    return JSON.stringify([value.type, value.encoding, members.sort()]);
  }
  if (value instanceof Stream) return streamText(value);
  return JSON.stringify(dumpOf(value, BEGINNING));
}

/** Omits current times and deleted entries, but includes how the entries are divided into nodes. */
function streamText(stream: Stream): string {
  const { lastId, maxDeletedId, entriesAdded } = stream;
  const parts: unknown[] = [lastId, maxDeletedId, String(entriesAdded)];
  stream.nodes.visit(0, stream.nodes.size, ({ first, entries }) => {
    if (entries.size > 0) parts.push([first, entries.slice()]);
  });
  stream.groups.visit(0, stream.groups.size, (group) => {
    parts.push([group.name, group.lastId, String(group.entriesRead)]);
    group.consumers.visit(0, group.consumers.size, ({ name, pending }) => {
      parts.push(name, ...pending.slice().map(({ id, deliveries }) => [id, String(deliveries)]));
    });
  });
  return JSON.stringify(parts);
}
