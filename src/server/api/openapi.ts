/**
 * The OpenAPI document, generated from the route schemas, and an interactive page for it. Their libraries
 * would slow down every start, so they are loaded into a separate fastify instance on the first request.
 */
import fastify, { type FastifyInstance, type FastifySchema, type RouteOptions } from 'fastify';
import { LAZY_SCHEMAS } from '../json/validation.ts';
import { VERSION } from '../version.ts';
import { COMMAND, DATABASE, having, IDEMPOTENCY, OF_WRITES, PROBLEM, problems, text } from './schemas.ts';

type Described = Pick<RouteOptions, 'method' | 'url' | 'schema'>;

const PAGE = '/docs';
const ERROR = having({ error: having({ code: { type: 'string' }, message: { type: 'string' } }) });

function forOperators(
  operationId: string,
  summary: string,
  types: readonly string[] = ['application/json'],
): FastifySchema {
  const response = {
    200: {
      description:
        'See docs/operations/monitoring.md, docs/operations/without-apply.md and docs/operations/shards.md.',
      content: Object.fromEntries(types.map((type) => [type, { schema: {} }])),
    },
    default: { description: 'The error.', type: 'object', additionalProperties: true },
  };
  return { operationId, summary, tags: ['cluster'], response };
}

const REJECTED_CHANGES = `If there is a cluster secret, send it as \`Authorization: Bearer <secret>\`.
A rejected change returns \`{"error": {"code", "message"}}\`:

| code | status | cause | what to do |
|---|---|---|---|
| pending | 409 | another change or a leadership transfer is in progress | retry |
| notReady | 503 | the leader has just been elected, or the learner has not caught up | retry |
| notLeader | 503 | no leader is known | check that a majority is running |
| starting | 503 | the node is not part of a cluster yet | ask a member |
| unsafe | 409 | no majority of the new voters responds, or no node responds at a new address | start the missing nodes, or remove the dead ones first |
| invalid | 422, 400 | the id was used before, the URL is taken, the node is the last voter or has too little memory, or a limit is reached | do not retry |
| unknown | 504 | leadership was lost, or 10 s have passed | check the status, because the change may still take effect |
| secret | 401 | the cluster secret is missing or wrong | send the secret |
| transferFailed | 409 | the target did not take over, so the leader is unchanged | follow the message |`;

function forMembership(operationId: string, summary: string, usage: string): FastifySchema {
  return { ...forOperators(operationId, summary), description: `${usage}\n\n${REJECTED_CHANGES}` };
}

/**
 * Descriptions of routes whose schemas have none. Routes that are described nowhere are internal, between
 * nodes.
 */
const DESCRIPTIONS: Readonly<Record<string, FastifySchema>> = {
  'POST /v1/command': {
    operationId: 'runCommand',
    summary: 'Run one Redis command',
    querystring: having({ db: DATABASE }, []),
    headers: having(IDEMPOTENCY, []),
    body: { ...COMMAND, examples: [['INCR', 'visits']] },
    response: {
      200: { description: 'The reply.', ...having({ result: {} }) },
      ...problems([404, 412, ...OF_WRITES], { 'application/json': { schema: ERROR } }),
    },
  },
  'GET /livez': forOperators('getLiveness', 'Whether the process works'),
  'GET /readyz': forOperators('getReadiness', 'Whether the node can serve'),
  'GET /health': forOperators('getHealth', 'Whether the node knows a leader, and its alarms'),
  'GET /metrics': forOperators('getMetrics', 'Metrics for Prometheus', ['text/plain']),
  'GET /v1/status': forOperators('getStatus', 'The state of this node'),
  'GET /v1/snapshot': forOperators(
    'getBackup',
    'A backup; with several shards, of the one that `?shard=` names',
    ['application/octet-stream'],
  ),
  'GET /v1/snapshot/archive': forOperators(
    'getArchive',
    "For `kvorum history`: the folder or file that `?name=` names, of the node's backups and log",
    ['application/json', 'application/octet-stream'],
  ),
  'POST /v1/snapshot/lock': forOperators(
    'lockSlots',
    'Lock all slots while the backups of the shards start',
    ['text/plain'],
  ),
  'GET /v1/cluster': forOperators('getCluster', 'The members'),
  'POST /v1/cluster/members': forMembership(
    'addMember',
    'Add a member',
    'The body is `{"id", "url", "incarnation", "learner"?, "replaces"?}`. A node with `--join wait` shows its incarnation at `GET /v1/join`.',
  ),
  'PATCH /v1/cluster/members/:id': forMembership(
    'moveMember',
    'Change the URL of a member',
    'The body is `{"url"}`. The change is rejected if another node responds at that URL.',
  ),
  'DELETE /v1/cluster/members/:id': forMembership(
    'removeMember',
    'Remove a member',
    'The member finishes its requests in flight, and disconnects its blocked clients. A leader also transfers leadership.',
  ),
  'POST /v1/cluster/members/:id/promote': forMembership(
    'promoteMember',
    'Promote a learner to a voter',
    'The body is `{"replaces"?}`, which names a voter that the same change removes.',
  ),
  'POST /v1/cluster/transfer': forMembership(
    'transferLeadership',
    'Transfer leadership',
    'The body is `{"from"?, "to"?}`. With `from`, the request fails if another node leads.',
  ),
  'POST /v1/cluster/finalize': forMembership(
    'finalizeUpgrade',
    'Finalize an upgrade',
    'This finalizes only the shard of this node.',
  ),
  'GET /v1/shards': forOperators('getShards', 'The shards, their slots and migrations'),
  'GET /v1/shards/check': forOperators('checkShards', 'Requests with keys of several slots, by node'),
  'POST /v1/shards': forOperators('addShard', 'Add an empty cluster as a shard'),
  'DELETE /v1/shards/:name': forOperators('removeShard', 'Remove a shard that has no slots'),
  'POST /v1/shards/move': forOperators('moveSlots', 'Move slots to a shard'),
  'POST /v1/shards/rebalance': forOperators('rebalanceShards', 'Spread the slots evenly over the shards'),
  'POST /v1/shards/cancel': forOperators('cancelMoves', 'Cancel slot migrations'),
  'POST /v1/shards/recover': forOperators('recoverShards', 'Reassemble restored shards into one cluster'),
};

/** Call before the other routes are added. */
export function addOpenApi(app: FastifyInstance): void {
  const routes: Described[] = [];
  app.addHook('onRoute', ({ method, url, schema: own }) => {
    const schema = { tags: ['keys'], ...own, ...DESCRIPTIONS[`${String(method)} ${url}`] };
    const name = /:(key|name)$/.exec(url)?.[1];
    if (name !== undefined && schema.tags[0] !== 'cluster')
      schema.params = having({ [name]: text('Any bytes, percent-encoded. Slashes need no encoding.') });
    if (schema.operationId !== undefined) routes.push({ method, url, schema });
  });
  let site: Promise<{ readonly app: FastifyInstance }> | null = null;
  // The plugins cannot be loaded while the package is being reinstalled.
  const forgetSite = (error: unknown): never => {
    site = null;
    throw error;
  };
  for (const url of ['/v1/openapi.json', PAGE, `${PAGE}/*`])
    app.get(url, { config: { ownGuard: true } }, async (request, reply) => {
      const { app: inner } = await (site ??= siteOf(routes).catch(forgetSite));
      if (!url.startsWith(PAGE)) return inner.swagger();
      inner.routing(request.raw, reply.hijack().raw);
      return reply;
    });
}

async function siteOf(routes: readonly Described[]): Promise<{ readonly app: FastifyInstance }> {
  const app = fastify({ schemaController: LAZY_SCHEMAS }).addSchema({ $id: 'Problem', ...PROBLEM });
  await app.register(import('@fastify/swagger'), {
    exposeHeadRoutes: true,
    refResolver: { buildLocalReference: ({ $id }) => $id as string },
    transformObject: (document) => {
      if (!('openapiObject' in document)) return document.swaggerObject;
      // The plugin marks every body as required.
      for (const path of ['/v1/locks', '/v1/locks/{name}']) {
        const body = document.openapiObject.paths?.[path]?.post?.requestBody;
        if (body !== undefined && 'content' in body) body.required = false;
      }
      return document.openapiObject;
    },
    openapi: {
      openapi: '3.1.0',
      info: {
        title: 'kvorum',
        version: VERSION,
        description:
          'Any node serves these routes. The manual is docs/guides/http.md. Routes under /raft/ and /v1/console/ are internal.',
      },
      tags: [
        { name: 'keys', description: 'For users' },
        { name: 'locks', description: 'Leases, locks and elections' },
        { name: 'cluster', description: 'For operators' },
      ],
      components: {
        securitySchemes: {
          basic: { type: 'http', scheme: 'basic', description: 'A user and its password.' },
          bearer: {
            type: 'http',
            scheme: 'bearer',
            description:
              'The password of the user default, user:password, or the cluster secret for changes of the cluster.',
          },
        },
      },
      security: [{}, { basic: [] }, { bearer: [] }],
    },
  });
  await app.register(import('@fastify/swagger-ui'), {
    routePrefix: PAGE,
    theme: { title: 'kvorum HTTP API' },
    uiConfig: { layout: 'BaseLayout' },
    staticCSP:
      "default-src 'self'; img-src 'self' data:; style-src 'self' 'unsafe-inline'; frame-ancestors 'none'",
  });
  for (const route of routes)
    app.route({ ...route, exposeHeadRoute: false, handler: (_request, reply) => reply.callNotFound() });
  await app.ready();
  return { app };
}
