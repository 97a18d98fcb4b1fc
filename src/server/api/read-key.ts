/** `GET` and `HEAD /v1/kv/{key}`. The node that is asked reads its own store, so no value is forwarded. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Call } from '../../store/command.ts';
import { callOf } from '../../store/table.ts';
import type { CollectionType } from '../../store/types/collection.ts';
import { forkOf, isString, type PlainString, plainOf, typeOf } from '../../store/types/value.ts';
import { addressOf, type Caller, checkRights } from '../http/admission.ts';
import { HttpError } from '../http/errors.ts';
import { type Json, JsonReply } from '../http/json-reply.ts';
import { SLICE_BYTES, takeOver } from '../http/long-answers.ts';
import { resultOf, show } from '../http/submission.ts';
import { quoted } from '../resp/quoted.ts';
import { ETAG, etagOf, fails, preconditionFailed, preconditionOf, PRECONDITIONS } from './preconditions.ts';
import { needKeys, needRight, type Route, type Services } from './route.ts';
import { DATABASE, CONSISTENCY, having, only, problems, text } from './schemas.ts';
import { keyOf } from './url.ts';

export const KEY_PATH = '/v1/kv/:key';
export const RAW_TYPE = 'application/octet-stream';
const TEXT_TYPE = 'text/plain';
/** A collection is turned into JSON in one go, which holds up the node. By MEMORY USAGE. */
const COLLECTION_BYTES_MAX = 16 * 2 ** 20;
/** How long a read waits for the log to reach a deadline that the clocks have reached. */
const EXPIRY_WAIT_MS = 250;
const EXPIRY_CHECK_MS = 10;

/** The command that reads a whole value, without its key. */
const READS: Readonly<Record<CollectionType, readonly string[]>> = {
  string: ['GET'],
  list: ['LRANGE', '0', '-1'],
  hash: ['HGETALL'],
  set: ['SMEMBERS'],
  zset: ['ZRANGE', '0', '-1', 'WITHSCORES'],
  stream: ['XRANGE', '-', '+'],
  'MBbloom--': ['BF.INFO'],
  'ReJSON-RL': ['JSON.GET'],
};

const raw = {
  [TEXT_TYPE]: { schema: { type: 'string' } },
  [RAW_TYPE]: { schema: { type: 'string', format: 'binary' } },
};
const headers = {
  ...ETAG,
  'kvorum-type': text('The type, as TYPE names it.'),
  'kvorum-expires-at': text('The deadline of the key in ms since 1970, if it has one.'),
};
const schema = {
  querystring: only({ db: DATABASE, consistency: CONSISTENCY }),
  headers: having(
    {
      ...PRECONDITIONS,
      range: text('One range of a string, such as bytes=0-99.'),
      'if-range': text('The range counts only if the key has this ETag.'),
    },
    [],
  ),
  response: {
    200: {
      description: 'A string as its bytes, other types as JSON.',
      headers,
      content: { ...raw, 'application/json': { schema: {} } },
    },
    206: { description: 'The range.', headers, content: raw },
    304: { type: 'null', description: 'The key has the ETag of If-None-Match.' },
    ...problems([404, 412, 416, 502]),
  },
};

export const readRoutes: readonly Route[] = [
  {
    method: 'GET',
    url: KEY_PATH,
    schema: { ...schema, operationId: 'getKey', summary: 'Read a key' },
    serve,
  },
  {
    method: 'HEAD',
    url: KEY_PATH,
    schema: { ...schema, operationId: 'headKey', summary: 'Read the version, type and length of a key' },
    serve,
  },
];

export function noSuchKey(key: string): HttpError {
  return new HttpError(404, 'noKey', `there is no key ${quoted(key)}`);
}

async function serve(caller: Caller, services: Services): Promise<unknown> {
  const { request, engine, database } = caller;
  const { store, answers } = services;
  const key = keyOf(request);
  // Only the log lets a key expire: otherwise it could come back under another leader.
  const now = engine.now();
  for (
    let waited = 0;
    waited < EXPIRY_WAIT_MS && store.deadlineOf(key, database) <= now;
    waited += EXPIRY_CHECK_MS
  )
    await sleep(EXPIRY_CHECK_MS);
  const value = store.peek(key, database) ?? '';
  const isShort = isString(value) || value.bytes < SLICE_BYTES;
  return isShort ? answer(caller, services, key) : answers.whenRoom(() => answer(caller, services, key));
}

function answer(caller: Caller, services: Services, key: string): unknown {
  const { request, reply, engine, database } = caller;
  const { store, answers } = services;
  needKeys(services);
  // First, so that a refusal tells nothing about the key.
  needRight(caller, 'get', key);
  const entry = store.use(key, () => store.time, database);
  const [name = '', ...rest] = READS[typeOf(entry?.value ?? '')];
  const call = callOf([name, key, ...rest]);
  checkRights(caller, call.command, call.args);
  show(caller, call.command, call.args);
  if (name === 'GET') engine.activity.counts(call.command);
  if (entry === undefined) throw noSuchKey(key);
  const { expiresAt } = entry;
  const version = store.databases.at(database).versionOf(entry);
  reply.headers({ etag: etagOf(version), 'kvorum-type': typeOf(entry.value) });
  if (expiresAt !== 0) reply.header('kvorum-expires-at', expiresAt);
  if (fails(preconditionOf(key, request.headers, 'if-match'), version)) throw preconditionFailed(version);
  if (fails(preconditionOf(key, request.headers, 'if-none-match'), version)) return reply.code(304).send();
  const value = forkOf(entry.value);
  if (isString(value)) return sendString(caller, services, plainOf(value), version);
  if (request.method === 'HEAD') return reply.type('application/json').send();
  if (value.bytes <= COLLECTION_BYTES_MAX) {
    const content = readCollection(caller, services, call);
    // A document is JSON text already.
    return answers.sendJson(reply, [
      Buffer.from(typeof content === 'string' ? content : JSON.stringify(content)),
    ]);
  }
  throw new HttpError(
    502,
    'TOOLONG',
    `the ${value.type} takes ${value.bytes} bytes, more than ${COLLECTION_BYTES_MAX}; read it in parts with POST /v1/command: HSCAN, SSCAN, LRANGE, ZRANGE, XRANGE, JSON.GET`,
  );
}

function readCollection(
  { engine: { activity }, request, database }: Caller,
  { store }: Services,
  { command, args }: Call,
): Json {
  const json = new JsonReply(activity.errored);
  activity.begin();
  activity.starts(command);
  store.read(command, args, json, store.time, database);
  activity.ran(args, { remoteAddress: addressOf(request) });
  activity.end();
  return resultOf(json);
}

async function sendString(
  { request, reply }: Caller,
  { answers }: Services,
  value: PlainString,
  version: number,
): Promise<unknown> {
  const { length } = value;
  const { range = '', 'if-range': wanted = etagOf(version) } = request.headers;
  const part = request.method === 'GET' && wanted === etagOf(version) ? rangeOf(range, length) : null;
  const [start, end] = part ?? [0, length];
  if (part !== null && start >= end) {
    reply.header('content-range', `bytes */${length}`);
    throw new HttpError(416, 'range', `${range} lies outside the value, which has ${length} bytes`);
  }
  if (part !== null) reply.code(206).header('content-range', `bytes ${start}-${end - 1}/${length}`);
  const type = request.headers.accept === TEXT_TYPE ? `${TEXT_TYPE}; charset=utf-8` : RAW_TYPE;
  reply.type(type).headers({ 'accept-ranges': 'bytes', 'content-length': end - start });
  if (request.method === 'HEAD') return reply.send();
  const response = takeOver(reply);
  for (let at = start; at < end && !request.socket.destroyed; at += SLICE_BYTES)
    await answers.write(
      response,
      [Buffer.from(value.slice(at, Math.min(end, at + SLICE_BYTES)), 'latin1')],
      length,
    );
  response.end();
  return reply;
}

/**
 * Returns start and end of the range; `null` for several ranges and malformed ones, which a server may
 * ignore.
 */
function rangeOf(header: string, length: number): readonly [number, number] | null {
  const [, first = '', last = ''] = /^bytes=(\d*)-(\d*)$/i.exec(header) ?? [];
  if (first === '') return last === '' || length === 0 ? null : [Math.max(0, length - Number(last)), length];
  if (last === '') return [Number(first), length];
  return Number(last) < Number(first) ? null : [Number(first), Math.min(length, Number(last) + 1)];
}
