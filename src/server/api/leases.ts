/** `/v1/leases`: each route runs one subcommand of KVORUM.LEASE. */
import { noLease } from '../../store/commands/lease-argument.ts';
import { LEASE_TTL_MS_MAX, LEASE_TTL_MS_MIN } from '../../store/commands/leases.ts';
import type { Caller } from '../http/admission.ts';
import { HttpError, invalidRequest } from '../http/errors.ts';
import type { Json } from '../json/json-reply.ts';
import { strictObject } from '../json/validation.ts';
import { type Arguments, LEASE, option, runCall } from './coordination.ts';
import type { Route } from './route.ts';
import { BYTES, DATABASE, having, IDEMPOTENCY, listOf, OF_WRITES, orNull, problems } from './schemas.ts';

const PATH = '/v1/leases';
const ONE_PATH = `${PATH}/:id`;
const PAGE_DEFAULT = 100;
const PAGE_MAX = 1000;

const TTL = {
  type: 'number',
  minimum: LEASE_TTL_MS_MIN / 1000,
  maximum: LEASE_TTL_MS_MAX / 1000,
  description: 'Seconds that the lease lasts after each renewal.',
};
const GRANTED = having({ id: LEASE, ttl: TTL });
const INFO = having({
  id: LEASE,
  ttl: TTL,
  remaining: { type: 'number', description: 'Seconds until the lease ends, unless it is renewed.' },
  owner: BYTES,
  keys: { type: 'integer', description: 'How many keys it has.' },
  locks: { type: 'integer', description: 'How many locks it holds or waits for.' },
});

const tags = ['locks'];
const headers = having(IDEMPOTENCY, []);
const ofOne = {
  tags,
  // Leases belong to no database, but clients add `db` to all of their requests.
  querystring: strictObject({ db: DATABASE }),
  params: having({ id: { type: 'string', pattern: '^[1-9][0-9]{0,15}$', description: 'The lease.' } }),
};

type Info = { readonly id: number; readonly ttl: number; readonly remaining: number };

export const leaseRoutes: readonly Route[] = [
  {
    method: 'POST',
    url: PATH,
    schema: {
      tags,
      operationId: 'grantLease',
      summary: 'Create a lease',
      headers,
      querystring: strictObject({ db: DATABASE, ttl: TTL }, ['ttl']),
      response: { 201: { description: 'The lease.', ...GRANTED }, ...problems(OF_WRITES) },
    },
    async serve(caller) {
      const ms = Math.round((caller.request.query as { ttl: number }).ttl * 1000);
      const id = (await run(caller, 'GRANT', ms)) as number;
      caller.reply.code(201).header('location', `${PATH}/${id}`);
      return { id, ttl: ms / 1000 };
    },
  },
  {
    method: 'GET',
    url: PATH,
    schema: {
      tags,
      operationId: 'listLeases',
      summary: 'List the leases of all users',
      querystring: strictObject({
        db: DATABASE,
        after: { ...LEASE, minimum: 0, description: 'The `next` of the previous page.' },
        limit: { type: 'integer', minimum: 1, maximum: PAGE_MAX, default: PAGE_DEFAULT },
      }),
      response: {
        200: {
          description: 'In the order of their ids.',
          ...having({ items: listOf(INFO), next: orNull(LEASE) }),
        },
        ...problems([]),
      },
    },
    async serve(caller) {
      const { after, limit = PAGE_DEFAULT } = caller.request.query as { after?: number; limit?: number };
      const found = (await run(caller, 'LIST', ...option('AFTER', after), 'COUNT', limit + 1)) as Info[];
      const items = found.slice(0, limit).map(inSeconds);
      return { items, next: found.length > limit ? items.at(-1)?.id : null };
    },
  },
  {
    method: 'GET',
    url: ONE_PATH,
    schema: {
      ...ofOne,
      operationId: 'getLease',
      summary: 'Read a lease',
      response: { 200: { description: 'The lease.', ...INFO }, ...problems([404]) },
    },
    serve: async (caller) => inSeconds((await run(caller, 'INFO', idOf(caller))) as Info),
  },
  {
    method: 'PUT',
    url: ONE_PATH,
    schema: {
      ...ofOne,
      operationId: 'renewLease',
      summary: 'Renew a lease',
      headers,
      response: {
        200: { description: 'The lease was renewed.', ...GRANTED },
        ...problems([404, ...OF_WRITES]),
      },
    },
    async serve(caller) {
      const id = idOf(caller);
      return { id, ttl: ((await run(caller, 'RENEW', id)) as number) / 1000 };
    },
  },
  {
    method: 'DELETE',
    url: ONE_PATH,
    schema: {
      ...ofOne,
      operationId: 'revokeLease',
      summary: 'End a lease: delete its keys and release its locks',
      headers,
      response: {
        204: { type: 'null', description: 'The lease has ended.' },
        ...problems([404, ...OF_WRITES]),
      },
    },
    async serve(caller) {
      const id = idOf(caller);
      if ((await run(caller, 'REVOKE', id)) === 0) throw HttpError.of(noLease(id));
      return caller.reply.code(204).send();
    },
  },
];

function run(caller: Caller, ...items: Arguments): Promise<Json> {
  // A TTL in the body would otherwise be ignored without notice.
  if ((caller.request.body ?? '') !== '')
    throw invalidRequest('this route takes no body; see /docs for its parameters');
  return runCall(caller, 'KVORUM.LEASE', ...items);
}

function idOf({ request }: Caller): number {
  return Number((request.params as { id: string }).id);
}

function inSeconds(info: Info): Info {
  return { ...info, ttl: info.ttl / 1000, remaining: info.remaining / 1000 };
}
