/** Replies as typed values, and comparisons between them. */

/** Placeholder for replies that never arrive because the connection was closed. */
export const CLOSED = '<closed>';

/** A reply: its type byte and its content. Maps (`%`) contain their pairs one after the other. */
export type Value =
  | { readonly type: '+' | '-' | ':' | ',' | '#' | '(' | '$' | '='; readonly text: string }
  | { readonly type: '_' }
  | { readonly type: '*' | '~' | '>' | '%'; readonly items: readonly Value[] };

/**
 * Ways to compare two replies:
 * - `unordered`: arrays, sets and maps may differ in order, also below the first level, where pairs are
 *   arrays.
 * - `kind`: only type and length count, at all levels. Used for random choices and timestamps.
 * - `time`: integers may differ by 30 s, in ms or s; everything else must be equal.
 * - a function: returns true if the replies are equivalent.
 */
export type Comparison =
  'unordered' | 'kind' | 'time' | ((expected: Value, actual: Value, args: readonly string[]) => boolean);

/** Reads one reply from its bytes as latin1 characters. */
export function decode(reply: string): Value {
  return decodeAt(reply, { at: 0 });
}

function decodeAt(reply: string, cursor: { at: number }): Value {
  const end = reply.indexOf('\r\n', cursor.at);
  const type = reply[cursor.at] ?? '';
  const line = reply.slice(cursor.at + 1, end);
  cursor.at = end + 2;
  switch (type) {
    case '$':
    case '=': {
      if (line === '-1') return { type: '_' };
      const text = reply.slice(cursor.at, cursor.at + Number(line));
      cursor.at += Number(line) + 2;
      return { type, text };
    }
    case '*':
    case '~':
    case '>':
    case '%': {
      if (line === '-1') return { type: '_' };
      const length = Number(line) * (type === '%' ? 2 : 1);
      const items = Array.from({ length }, () => decodeAt(reply, cursor));
      return { type, items };
    }
    case '_':
      return { type };
    case '+':
    case '-':
    case ':':
    case ',':
    case '#':
    case '(':
      return { type, text: line };
    default:
      throw new Error(`unknown reply type ${JSON.stringify(type)}`);
  }
}

/** Whether the replies are equivalent. Equal bytes always are. */
export function areEquivalent(
  comparison: Comparison | undefined,
  expected: string,
  actual: string,
  args: readonly string[],
): boolean {
  if (expected === actual) return true;
  if (comparison === undefined || [expected, actual].includes(CLOSED)) return false;
  const [one, other] = [decode(expected), decode(actual)];
  switch (comparison) {
    case 'unordered':
      return unorderedText(one) === unorderedText(other);
    case 'kind':
      return shape(one) === shape(other);
    case 'time':
      return closeBy(one, other, (a, b) => Math.abs(a - b) <= TOLERANCE_MS);
    default:
      return comparison(one, other, args);
  }
}

const TOLERANCE_MS = 30_000;

/** Returns a canonical string, which is identical for replies that differ only in their order. */
export function unorderedText(value: Value): string {
  if (value.type === '_') return '_';
  if ('text' in value) return JSON.stringify([value.type, value.text]);
  const texts = value.items.map(unorderedText);
  if (value.type !== '%') return `${value.type}[${texts.sort().join()}]`;
  const pairs = texts.flatMap((text, at) => (at % 2 === 0 ? [`${text}:${texts[at + 1] ?? ''}`] : []));
  return `%[${pairs.sort().join()}]`;
}

function shape(value: Value): string {
  if ('items' in value) return `${value.type}${value.items.length}[${value.items.map(shape).join()}]`;
  return value.type;
}

function closeBy(one: Value, other: Value, close: (a: number, b: number) => boolean): boolean {
  if (one.type !== other.type) return false;
  if ('items' in one && 'items' in other)
    return (
      one.items.length === other.items.length &&
      one.items.every((item, at) => closeBy(item, other.items[at] as Value, close))
    );
  if (!('text' in one) || !('text' in other)) return true;
  if (one.text === other.text) return true;
  if (one.type === '-' || one.text === '' || other.text === '') return false;
  return close(Number(one.text), Number(other.text));
}
