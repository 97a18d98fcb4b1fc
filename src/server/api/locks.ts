/** `/v1/locks`: acquires, reads, lists and releases locks. */
import { copyOf } from '../../store/base/latin1.ts';
import { LOCK_LIMIT_MAX } from '../../store/commands/lock-arguments.ts';
import { callOf } from '../../store/table.ts';
import type { Caller } from '../http/admission.ts';
import { HttpError } from '../http/errors.ts';
import { bytesFrom } from '../http/json-bytes.ts';
import { submitCommand, submitWaiting } from '../http/submission.ts';
import type { Json } from '../json/json-reply.ts';
import { quoted } from '../resp/quoted.ts';
import { lockWaiterBytes } from '../locks/lock-waiter.ts';
import { strictObject } from '../json/validation.ts';
import { admitCall, type Arguments, LEASE, option, runCall, TOKEN } from './coordination.ts';
import { RAW_TYPE } from './read-key.ts';
import { type ApiServices, freeLongRequests, reserveMemory, type Route } from './route.ts';
import { BYTES, DATABASE, having, IDEMPOTENCY, listOf, OF_WRITES, problems, text } from './schemas.ts';
import { keyOf } from './url.ts';
import { limitParts } from '../../store/limit-errors.ts';
import { NODE_LIMIT_ERRORS } from '../limit-errors.ts';

const PATH = '/v1/locks';
const ONE_PATH = `${PATH}/:name`;
const WAIT_SECONDS_MAX = 300;
/** Memory of a waiting request besides its connection, its headers and its command. */
const REQUEST_BYTES = 8 * 1024;
const LISTED_DEFAULT = 100;
const LISTED_MAX = 1000;

const SUMMARY = {
  limit: { type: 'integer', description: 'How many leases may hold the lock.' },
  holders: listOf(having({ lease: LEASE, token: TOKEN, value: BYTES })),
  waiting: { type: 'integer', description: 'How many leases wait.' },
};

const tags = ['locks'];
const headers = having(IDEMPOTENCY, []);

interface Acquisition {
  readonly lease: number;
  readonly wait?: number;
  readonly limit?: number;
  readonly queue?: boolean;
}

type Info = Readonly<Record<'limit' | 'holders' | 'waiting', Json>>;

/** A reverse proxy may normalize a name in the path, but leaves one in the query alone. */
function acquireRoute(nameIn: 'path' | 'query'): Route {
  const isInPath = nameIn === 'path';
  return {
    method: 'POST',
    url: isInPath ? ONE_PATH : PATH,
    schema: {
      tags,
      operationId: isInPath ? 'acquireLock' : 'acquireLockByQuery',
      summary: 'Acquire a lock; the body, if any, is the value that others can read',
      headers,
      querystring: strictObject(
        {
          db: DATABASE,
          ...(!isInPath && { name: { ...text('The name of the lock.'), minLength: 1 } }),
          lease: LEASE,
          wait: { type: 'number', minimum: 0, maximum: WAIT_SECONDS_MAX, description: 'Seconds to wait.' },
          limit: { ...SUMMARY.limit, minimum: 1, maximum: LOCK_LIMIT_MAX },
          queue: { type: 'boolean', description: 'The lease stays in the queue after a 409.' },
        },
        isInPath ? ['lease'] : ['name', 'lease'],
      ),
      body: {
        content: { 'text/plain': { schema: { type: 'string' } }, [RAW_TYPE]: { schema: { type: 'string' } } },
      },
      response: {
        200: { description: 'The lease holds the lock.', ...having({ token: TOKEN }) },
        ...problems([404, ...OF_WRITES]),
      },
    },
    async serve(caller, services) {
      const { request } = caller;
      const { lease, wait = 0, limit, queue = false } = request.query as Acquisition;
      const name = isInPath ? keyOf(request) : copyOf((request.query as { name: string }).name);
      const value = (request.body as string | undefined) || undefined;
      const items = ['KVORUM.LOCK', name, lease, ...option('LIMIT', limit), ...option('VALUE', value)];
      if (queue) items.push('QUEUE');
      const token = await (wait === 0
        ? runCall(caller, ...items)
        : waitFor(caller, services, [...items, 'WAIT', Math.ceil(wait * 1000)]));
      if (token !== null) return { token };
      const place = queue ? '' : `, and lease ${lease} is not in its queue`;
      throw new HttpError(409, 'locked', `the lock ${quoted(name)} was not acquired${place}`);
    },
  };
}

export const lockRoutes: readonly Route[] = [
  acquireRoute('path'),
  acquireRoute('query'),
  {
    method: 'GET',
    url: ONE_PATH,
    schema: {
      tags,
      operationId: 'getLock',
      summary: 'Read the holders and the first 100 waiters of a lock',
      querystring: strictObject({ db: DATABASE }),
      response: {
        200: {
          description: 'The lock.',
          ...having({ ...SUMMARY, waiters: listOf(having({ lease: LEASE, value: BYTES })) }),
        },
        ...problems([404, 502]),
      },
    },
    async serve(caller) {
      const name = keyOf(caller.request);
      const info = await runCall(caller, 'KVORUM.LOCKINFO', name);
      if (info === null) throw new HttpError(404, 'noKey', `no lease holds the lock ${quoted(name)}`);
      return info;
    },
  },
  {
    method: 'DELETE',
    url: ONE_PATH,
    schema: {
      tags,
      operationId: 'releaseLock',
      summary: 'Release a lock, or leave its queue',
      headers,
      querystring: strictObject({ db: DATABASE, lease: LEASE, token: TOKEN }, ['lease']),
      response: {
        204: { type: 'null', description: 'The lease has released the lock or left its queue.' },
        ...problems([404, ...OF_WRITES]),
      },
    },
    async serve(caller) {
      const { lease, token } = caller.request.query as { lease: number; token?: number };
      const name = keyOf(caller.request);
      if ((await runCall(caller, 'KVORUM.UNLOCK', name, lease, ...option('TOKEN', token))) === 1)
        return caller.reply.code(204).send();
      const claim = token === undefined ? 'hold or wait for' : `have token ${token} of`;
      throw new HttpError(404, 'noKey', `lease ${lease} does not ${claim} the lock ${quoted(name)}`);
    },
  },
  {
    method: 'GET',
    url: PATH,
    schema: {
      tags,
      operationId: 'listLocks',
      summary: 'List locks with their holders',
      querystring: strictObject({
        db: DATABASE,
        prefix: text('Only locks whose names start with these bytes.'),
        limit: { type: 'integer', minimum: 1, maximum: LISTED_MAX, default: LISTED_DEFAULT },
      }),
      response: {
        200: {
          description: 'In the order of their names.',
          ...having(
            {
              items: listOf(having({ name: BYTES, ...SUMMARY })),
              more: { type: 'boolean', description: 'Whether further locks have the prefix.' },
              hidden: {
                type: 'integer',
                description: 'How many locks are left out because the user may not read them, if any.',
              },
            },
            ['items', 'more'],
          ),
        },
        ...problems([502]),
      },
    },
    async serve(caller) {
      const { prefix = '', limit = LISTED_DEFAULT } = caller.request.query as {
        prefix?: string;
        limit?: number;
      };
      const pattern = `${prefix.replace(/[\\*?[\]]/g, '\\$&')}*`;
      const names = (await runCall(caller, 'KVORUM.LOCKS', 'MATCH', pattern, 'COUNT', limit + 1)) as Json[];
      const items = await Promise.all(names.slice(0, limit).map((name) => itemsOf(caller, name)));
      const hidden = items.filter((item) => item === null).length;
      return {
        items: items.flatMap((item) => item ?? []),
        more: names.length > limit,
        ...(hidden > 0 && { hidden }),
      };
    },
  },
];

/** Resolves to `null` if the user may not read the lock, and to no item if it is gone by now. */
async function itemsOf(caller: Caller, name: Json): Promise<Json[] | null> {
  const { user, database } = caller;
  const call = callOf(['KVORUM.LOCKINFO', bytesFrom(name, ''), 'COUNT', '0']);
  if (user.restricted && user.permissions.check(call.command, call.args, database) !== null) return null;
  const info = (await submitCommand(caller, call).catch((error: unknown) => {
    if (error instanceof HttpError && error.code === 'WRONGTYPE') return null;
    throw error;
  })) as Info | null;
  return info === null ? [] : [{ name, limit: info.limit, holders: info.holders, waiting: info.waiting }];
}

/** Waiting requests are limited, so that connections and memory remain for renewals and releases. */
async function waitFor(caller: Caller, services: ApiServices, items: Arguments): Promise<Json> {
  const { memory, lockRequests } = services;
  const call = await admitCall(caller, items);
  const requestsMax = Math.min(lockRequests.max, lockRequests.waiting + freeLongRequests(services));
  if (lockRequests.waiting >= requestsMax)
    throw new HttpError(503, ...limitParts(NODE_LIMIT_ERRORS.lockRequests, requestsMax));
  const bytes = REQUEST_BYTES + lockWaiterBytes(call.args);
  reserveMemory(memory, caller.reply.raw, bytes, 'another request that waits for a lock');
  // The connection would count as idle during the longest wait. Its next request restores the timeout.
  caller.request.socket.setTimeout(0);
  lockRequests.waiting++;
  try {
    return await submitWaiting(caller, call);
  } finally {
    lockRequests.waiting--;
  }
}
