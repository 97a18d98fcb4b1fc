/** Reads a collection in pages, so that a loop that stops early does not pay for the rest. */
import type { Value } from '../common/value.ts';
import { Hash } from '../store/types/hash.ts';
import { List } from '../store/types/list.ts';
import { MemberSet } from '../store/types/set.ts';
import { SortedSet } from '../store/types/sorted-set.ts';
import type { Value as StoredValue } from '../store/types/value.ts';

/** Each page is twice as long as the one before. */
const PAGE_ELEMENTS = { first: 16, max: 1024 } as const;

/** Returns a page of about `count` elements, and the next cursor, which is 0 at the end. */
type ReadPage = (cursor: number, count: number) => [page: Value, next: number];

/**
 * Returns the reply of a command that reads a whole collection, divided into replies of the same form. They
 * come from a copy-on-write fork, which later writes do not change. Null if the value has another type.
 */
export function pagesOf(
  command: string | undefined,
  value: StoredValue | undefined,
  now: number,
): Iterable<Value> | null {
  if (command === 'LRANGE' && value instanceof List) {
    const list = value.fork();
    return byPosition(list.size, (from, to, page) => list.visit(from, to, (each) => void page.push(each)));
  }
  if (command === 'SMEMBERS' && value instanceof MemberSet) {
    const set = value.fork();
    return byPosition(set.size, (from, to, page) => set.visit((each) => page.push(each) < to - from, from));
  }
  if (command === 'ZRANGE' && value instanceof SortedSet) {
    const set = value.fork();
    return byPosition(set.size, (from, to, page) =>
      set.visit({ from, to }, ({ name, score }) => void page.push([name, score])),
    );
  }
  if (command !== 'HGETALL' || !(value instanceof Hash)) return null;
  const hash = value.fork();
  return pages((cursor, count) => {
    const page = new Map<Value, Value>();
    return [page, hash.scan(cursor, count, now, (field) => void page.set(field.name, field.value))];
  });
}

function byPosition(size: number, fill: (from: number, to: number, page: Value[]) => void): Iterable<Value> {
  return pages((from, count) => {
    const page: Value[] = [];
    const to = Math.min(from + count, size);
    fill(from, to, page);
    return [page, to === size ? 0 : to];
  });
}

function* pages(read: ReadPage): Generator<Value> {
  for (
    let cursor = 0, count: number = PAGE_ELEMENTS.first;
    ;
    count = Math.min(2 * count, PAGE_ELEMENTS.max)
  ) {
    const [page, next] = read(cursor, count);
    yield page;
    if (next === 0) return;
    cursor = next;
  }
}
