/**
 * Restricts access to the HTTP port of a node with TLS. One hook decides before any route runs, and a route
 * that is not named here is only for operators. The routes' own checks apply in addition.
 *
 * | route | who has access |
 * |---|---|
 * | `PROBES` | anyone for the status code, and authenticated clients for the body |
 * | `STATUS_ROUTES` | anyone with the cluster secret, a user's password, or a trusted certificate |
 * | the HTTP API and the console's data | users, according to their permissions |
 * | the console's static files, `/docs`, `/v1/openapi.json` | anyone |
 * | `/raft/…` | a node certificate together with the cluster secret |
 * | all others | the cluster secret, or a node certificate if there is no secret |
 */
import { TLSSocket } from 'node:tls';
import type { FastifyInstance, FastifyRequest } from 'fastify';
import { certificateOf, isForNode } from '../../transport/certificate.ts';
import { type Guard, REJECTION_HEADER, REJECTIONS } from '../../transport/identity.ts';
import type { Users } from '../access/users.ts';
import type { NodeTls } from '../tls/node-tls.ts';
import { fail } from '../json/http-failure.ts';
import { passLoginQueue, recordWrongPassword } from './admission.ts';
import { NODE_PATH } from './connections.ts';

declare module 'fastify' {
  interface FastifyContextConfig {
    /** Whether the route passes the gate: it checks users itself, or serves the same files as every node. */
    readonly ownGuard?: boolean;
  }
}

/** Routes that give unauthenticated clients only a status code and one word. */
const PROBES: ReadonlySet<string> = new Set(['/livez', '/readyz', '/health']);
/** Routes that every user may read: they show the state of the cluster, never the data. */
const STATUS_ROUTES: ReadonlySet<string> = new Set(['/v1/status', '/v1/cluster', '/v1/shards', '/metrics']);

const FOR_USERS =
  'the credentials are missing or wrong; specify the cluster secret (--cluster-secret). For status and metrics a client certificate is enough, or the password of a user in the header Authorization';
const FOR_OPERATORS =
  'specify the cluster secret (--cluster-secret) or, if the cluster has none, the certificate of a node';

export interface GateOptions {
  readonly tls: NodeTls;
  readonly users: Users;
  /** `null` without a cluster secret. */
  readonly guard: Guard | null;
}

/** Call before the routes are added. */
export function addGate(app: FastifyInstance, options: GateOptions): void {
  const { tls, users, guard } = options;
  const unauthenticated = new WeakSet<FastifyRequest>();

  app.addHook('onRequest', async (request, reply) => {
    const { socket, headers, method } = request;
    // Nodes and monitors that have no TLS yet send no credentials either.
    if (tls.allowPlain && !(socket instanceof TLSSocket)) return undefined;
    // Uses the matched route rather than the path, which can be spelled in many ways.
    const route = request.routeOptions.url ?? '';
    if (request.routeOptions.config.ownGuard === true || isForNode(certificateOf(socket))) return undefined;
    if (route.startsWith(NODE_PATH)) {
      const { status, text } = REJECTIONS.certificate;
      tls.denialLogger.note(request.ip, `${route} without the certificate of a node`);
      return fail(reply.header(REJECTION_HEADER, 'certificate'), status, 'certificate', text);
    }
    if (guard?.admits(headers) === true) return undefined;
    const forUsers =
      (method === 'GET' || method === 'HEAD') && (PROBES.has(route) || STATUS_ROUTES.has(route));
    if (!forUsers) return fail(reply, 401, 'secret', FOR_OPERATORS);
    if (showsCertificate(request, options)) return undefined;
    if (!(await passLoginQueue(users, request, reply))) return reply;
    // A user with `nopass` accepts any password, so that proves nothing.
    if (users.userOfCredentials(headers.authorization)?.rules.nopass === false) return undefined;
    await recordWrongPassword(users, request);
    if (!PROBES.has(route))
      return fail(reply.header('www-authenticate', 'Basic realm="kvorum"'), 401, 'NOAUTH', FOR_USERS);
    unauthenticated.add(request);
    return undefined;
  });

  app.addHook('onSend', (request, reply, payload, next) => {
    if (!unauthenticated.has(request)) return next(null, payload);
    reply.type('text/plain');
    return next(null, reply.statusCode === 200 ? 'ok\n' : 'unavailable\n');
  });
}

/** When certificates name users, a certificate counts only if its user exists and is enabled. */
function showsCertificate({ socket }: FastifyRequest, { tls, users }: GateOptions): boolean {
  return tls.namesUsers ? users.certified(tls.userOf(socket)) !== null : certificateOf(socket) !== null;
}
