/**
 * `GET /v1/kv` lists keys in the order of their bytes. A cursor is a place in that order, not state of a
 * node. So pages neither skip nor repeat a key, whatever changes and whichever node is asked.
 */
import type { Entry } from '../../store/keyspace/entry.ts';
import { isString, typeOf } from '../../store/types/value.ts';
import type { Caller } from '../http/admission.ts';
import { eventIdOf } from '../watch/event-id.ts';
import { type Item, Piece, shownOf } from '../watch/piece.ts';
import type { Keys } from '../watch/watcher.ts';
import { cursorBetween, keyOfCursor } from './cursor.ts';
import { mayRead, needKeys, needRight, type Route } from './route.ts';
import {
  DATABASE,
  BYTES,
  CONSISTENCY,
  having,
  listOf,
  only,
  orNull,
  problems,
  text,
  VERSION,
} from './schemas.ts';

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

const listRoute: Route = {
  method: 'GET',
  url: '/v1/kv',
  schema: {
    operationId: 'listKeys',
    summary: 'List keys in the order of their bytes',
    querystring: only({
      db: DATABASE,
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
    const { answers } = services;
    const order = services.orderOf(caller.database);
    needRight(caller, 'scan', '0');
    while (!caller.reply.sent) {
      await order.build();
      await answers.whenRoom(
        () => order.isBuilt && answers.sendJson(caller.reply, pageOf(caller, services).buffers),
      );
    }
    return caller.reply;
  },
};

export const listRoutes: readonly Route[] = [
  listRoute,
  {
    ...listRoute,
    method: 'HEAD',
    schema: { ...listRoute.schema, operationId: 'headKeys', summary: 'Read the headers of a list of keys' },
  },
];

function pageOf(caller: Caller, keys: Keys): Piece {
  const { request, database } = caller;
  const { store, clusterId } = keys;
  const [keyspace, order] = [store.databases.at(database), keys.orderOf(database)];
  const { prefix = '', gte = '', gt, lte, lt, cursor = '', limit, values } = request.query as Query;
  needKeys(keys);
  const bounds = [prefix, gte, gt === undefined ? '' : `${gt}\0`, cursor && keyOfCursor(cursor, order)];
  const from = bounds.reduce((one, other) => (one > other ? one : other));
  const page = new Piece().text('{"items":[');
  let next: string | null = null;
  let [last, count, left] = ['', 0, PAGE_KEYS];
  order.visit(from, (key) => {
    if (!key.startsWith(prefix) || (lt !== undefined && key >= lt) || (lte !== undefined && key > lte))
      return false;
    if (count === limit || page.length >= PAGE_BYTES || left-- === 0) {
      next = cursorBetween(last, key);
      return false;
    }
    last = key;
    const entry = mayRead(caller, key) ? keyspace.find(key, store.time) : undefined;
    if (entry !== undefined)
      page.text(count++ === 0 ? '' : ',').item(itemOf(entry, keyspace.versionOf(entry), values));
    return true;
  });
  return page.text(
    `],"next":${JSON.stringify(next)},"eventId":"${eventIdOf(clusterId, store.appliedIndex)}"}`,
  );
}

function itemOf({ key, value, expiresAt }: Readonly<Entry>, version: number, withValue: boolean): Item {
  const size = isString(value) ? value.length : value.bytes;
  const item = { key, type: typeOf(value), version, size, expiresAt: expiresAt === 0 ? null : expiresAt };
  return withValue ? { ...item, value: shownOf(value) } : item;
}
