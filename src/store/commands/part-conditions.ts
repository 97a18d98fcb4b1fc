/**
 * The conditions on one part of a key, which hold while other clients change the rest of it. The last operand
 * is the expected value, and the one before it names the part. A missing part equals nothing.
 */
import { parseDouble } from '../base/double.ts';
import { type Context, holds } from '../context.ts';
import { rejectionOf } from '../errors.ts';
import { select } from '../json/select.ts';
import { isEqual } from '../json/value.ts';
import type { Entry } from '../keyspace/entry.ts';
import { Hash } from '../types/hash.ts';
import { JsonDocument } from '../types/json.ts';
import { List } from '../types/list.ts';
import { SortedSet } from '../types/sorted-set.ts';
import { JsonCall } from './json-call.ts';

export type Part = 'field' | 'index' | 'member' | 'path' | 'lease';

interface PartCondition {
  /** Returns the command that reveals the same information. */
  readonly read: (key: string, name: string) => readonly string[];
  readonly isMet: (entry: Entry, operands: readonly string[], context: Context) => boolean;
}

export const PART_CONDITIONS: Readonly<Record<Part, PartCondition>> = {
  field: {
    read: (key, field) => ['hget', key, field],
    isMet: (entry, [field = '', value = ''], { now }) =>
      holds(entry, Hash) && entry.value.field(field, now)?.value === value,
  },
  index: {
    read: (key, index) => ['lindex', key, index],
    isMet: (entry, [index, value = '']) => holds(entry, List) && entry.value.at(Number(index)) === value,
  },
  member: {
    read: (key, member) => ['zscore', key, member],
    isMet: (entry, [member = '', score = '']) =>
      holds(entry, SortedSet) && entry.value.get(member)?.score === (parseDouble(score) ?? NaN),
  },
  path: { read: (key, path) => ['json.get', key, path], isMet: isOnlyMatch },
  lease: {
    read: (key) => ['kvorum.lease', 'of', key],
    isMet: (entry, [lease]) => entry.lease === Number(lease),
  },
};

export function isPart(name: string | undefined): name is Part {
  return name !== undefined && Object.hasOwn(PART_CONDITIONS, name);
}

/** Whether the path matches exactly one value, which equals the JSON text. False if either is malformed. */
function isOnlyMatch(entry: Entry, operands: readonly string[], context: Context): boolean {
  if (!holds(entry, JsonDocument)) return false;
  const call = new JsonCall(context, operands, '');
  let isMet = false;
  rejectionOf(() => {
    const [first, second] = select(entry.value.root, call.path(0).segments, call.work);
    isMet = first !== undefined && second === undefined && isEqual(first.value, call.operand(1), call.work);
  });
  return isMet;
}
