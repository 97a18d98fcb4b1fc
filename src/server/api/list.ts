/**
 * `GET /v1/kv` lists keys in the order of their bytes. A cursor is a place in that order, not state of a
 * node. So pages neither skip nor repeat a key, whatever changes and whichever node is asked.
 */
import type { Entry } from '../../store/keyspace/entry.ts';
import { isString, typeOf } from '../../store/types/value.ts';
import { type Json, jsonLength, jsonText } from '../http/json-reply.ts';
import { eventIdOf } from '../watch/event-id.ts';
import { shownOf } from '../watch/watcher.ts';
import { cursorBetween, keyOfCursor } from './cursor.ts';
import { mayRead, needKeys, needRight, type Route } from './route.ts';
import { BYTES, CONSISTENCY, having, listOf, only, orNull, problems, text, VERSION } from './schemas.ts';

const ITEMS_MAX = 10_000;
/** A page ends early at this size, or after a look at so many keys. */
const PAGE_BYTES = 4 * 2 ** 20;
const PAGE_KEYS = 20_000;

interface Query extends Partial<Record<'prefix' | 'gte' | 'gt' | 'lte' | 'lt' | 'cursor', string>> {
  readonly limit: number;
  readonly values: boolean;
}

const ITEM = having(
  {
    key: BYTES,
    type: text('As TYPE names it.'),
    version: VERSION,
    size: { type: 'integer', description: 'The length of a string; the memory of other types, in bytes.' },
    expiresAt: orNull({ type: 'integer', description: 'In ms since 1970.' }),
    value: orNull(BYTES),
  },
  ['key', 'type', 'version', 'size', 'expiresAt'],
);

export const listRoute: Route = {
  method: 'GET',
  url: '/v1/kv',
  schema: {
    operationId: 'listKeys',
    summary: 'List keys in the order of their bytes',
    querystring: only({
      prefix: text('Only keys that begin so.'),
      gte: text('Only keys from this one on.'),
      gt: text('Only keys behind this one.'),
      lte: text('Only keys up to this one.'),
      lt: text('Only keys before this one.'),
      limit: { type: 'integer', minimum: 1, maximum: ITEMS_MAX, default: 100 },
      cursor: text('The field next of the page before.'),
      values: { type: 'boolean', default: false, description: 'Adds the values of strings up to 1 MiB.' },
      consistency: CONSISTENCY,
    }),
    response: {
      200: {
        description: 'One page, which shows one moment.',
        ...having({
          items: listOf(ITEM),
          next: orNull(text('The cursor of the next page; null after the last.')),
          eventId: text('The moment of the page, from which a watch can go on.'),
        }),
      },
      ...problems([410]),
    },
  },
  async serve(caller, services) {
    const { store, order, clusterId } = services;
    const { prefix = '', gte = '', gt, lte, lt, cursor = '', limit, values } = caller.request.query as Query;
    needRight(caller, 'scan', '0');
    while (!order.isBuilt) await order.build();
    needKeys(services);
    const bounds = [
      prefix,
      gte,
      gt === undefined ? '' : `${gt}\0`,
      cursor === '' ? '' : keyOfCursor(cursor, order),
    ];
    const items: Json[] = [];
    let next: string | null = null;
    let [last, bytes, left] = ['', 0, PAGE_KEYS];
    order.visit(
      bounds.reduce((one, other) => (one > other ? one : other)),
      (key) => {
        if (!key.startsWith(prefix) || (lt !== undefined && key >= lt) || (lte !== undefined && key > lte))
          return false;
        if (items.length === limit || bytes >= PAGE_BYTES || left-- === 0) {
          next = cursorBetween(last, key);
          return false;
        }
        last = key;
        const entry = mayRead(caller.user, key) ? store.find(key, store.time) : undefined;
        if (entry === undefined) return true;
        const shown = values ? shownOf(entry.value) : null;
        bytes += jsonLength(key) + jsonLength(shown ?? '');
        items.push(
          values ? { ...itemOf(entry), value: shown === null ? null : jsonText(shown) } : itemOf(entry),
        );
        return true;
      },
    );
    return { items, next, eventId: eventIdOf(clusterId, store.appliedIndex) };
  },
};

function itemOf({ key, value, version, expiresAt }: Readonly<Entry>): Record<string, Json> {
  const size = isString(value) ? value.length : value.bytes;
  return {
    key: jsonText(key),
    type: typeOf(value),
    version,
    size,
    expiresAt: expiresAt === 0 ? null : expiresAt,
  };
}
