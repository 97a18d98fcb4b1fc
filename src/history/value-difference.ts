/** Shows what a change has done to a value: the strings, or the elements of a collection that differ. */
import { piecesOf } from '../formats/pieces.ts';
import { copyOf } from '../store/base/latin1.ts';
import { doubleText } from '../store/base/double.ts';
import { Work } from '../store/json/limits.ts';
import { printJson } from '../store/json/print.ts';
import type { Entry } from '../store/keyspace/entry.ts';
import type { Collection } from '../store/types/collection.ts';
import { Hash } from '../store/types/hash.ts';
import { JsonDocument } from '../store/types/json.ts';
import { formatId } from '../store/types/stream-id.ts';
import { isString, typeOf, type Value } from '../store/types/value.ts';

/** A larger value is not compared, because each of its changes would take a pass over it. */
export const COMPARED_BYTES_MAX: number = 256 * 1024;

const SHOWN_BYTES_MAX: number = 16 * 1024;

/** An element, a member and its score, a field and its value, or the id and the fields of a stream entry. */
export type Element = readonly string[];

export interface ShownValue {
  readonly type: string;
  /** Bytes of a string, or elements of a collection. Null for other types. */
  readonly size: number | null;
  /** Unix time in ms, or 0. */
  readonly expiresAt: number;
  /** The start of a string or a JSON document. */
  readonly text?: string;
  /** The elements that the other side of the change does not have. Missing if they were not compared. */
  readonly elements?: readonly Element[];
}

/** Null stands for a missing key. */
export interface Difference {
  readonly before: ShownValue | null;
  readonly after: ShownValue | null;
}

type State = Pick<Entry, 'value' | 'expiresAt'>;

export function differenceOf(before: State | null, after: State | null): Difference {
  const [old = [], current = []] = [before, after].map((state) => (state ? elementsOf(state.value) : []));
  return { before: before && shown(before, old, current), after: after && shown(after, current, old) };
}

function shown({ value, expiresAt }: State, own: Element[] | null, other: Element[] | null): ShownValue {
  const type = typeOf(value);
  if (isString(value))
    return {
      type,
      size: value.length,
      expiresAt,
      text: copyOf(value.slice(0, Math.min(value.length, SHOWN_BYTES_MAX))),
    };
  const facts = { type, size: sizeOf(value), expiresAt };
  if (value instanceof JsonDocument && value.bytes <= COMPARED_BYTES_MAX)
    return { ...facts, text: copyOf(printJson(value.root, new Work()).slice(0, SHOWN_BYTES_MAX)) };
  return own === null || other === null ? facts : { ...facts, elements: without(own, other) };
}

function sizeOf(value: Collection): number | null {
  if (value instanceof Hash) return value.size(0);
  return 'size' in value ? Number(value.size) : null;
}

/** Each of `others` cancels one equal element. */
function without(elements: readonly Element[], others: readonly Element[]): Element[] {
  const equal = Map.groupBy(others, (element) => JSON.stringify(element));
  return elements.filter((element) => equal.get(JSON.stringify(element))?.pop() === undefined);
}

/** Returns null if the value is too large, or its type has no elements to show. */
function elementsOf(value: Value): Element[] | null {
  if (isString(value)) return [];
  const pieces = value.bytes > COMPARED_BYTES_MAX ? null : piecesOf(value);
  if (pieces === null) return null;
  return Array.from(pieces).flatMap((piece): Element[] => {
    switch (piece.kind) {
      case 'list':
      case 'set':
        return piece.elements.map((element) => [element]);
      case 'zset':
        return piece.members.map(({ name, score }) => [name, doubleText(score)]);
      case 'hash':
        return piece.fields.map((field) => [field.name, field.value]);
      case 'entries':
        return piece.entries.map(({ id, fields, values }) => [
          formatId(id),
          ...fields.flatMap((field, at) => [field, values[at] ?? '']),
        ]);
      case 'string':
      case 'stream':
      case 'bloom':
        return [];
    }
  });
}
