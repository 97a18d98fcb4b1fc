/**
 * Upstash's REST protocol, as a translation onto the path of `/v1/command`.
 *
 * Its requests may be a GET, or have any content type, so a page of another site could send them for its
 * visitor. They therefore need a bearer token even without a password: a browser never adds one by itself.
 */
import type { ServerResponse } from 'node:http';
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import type { ApiServices } from '../api/route.ts';
import { submitPermitted } from '../api/conditional.ts';
import { RAW_TYPE } from '../api/read-key.ts';
import { transactionCallOf } from '../api/transaction.ts';
import { decoded } from '../api/url.ts';
import { resolve } from '../commands/table.ts';
import { type Caller, callerOf, rejectUnauthenticated, type UserRouteOptions } from '../http/admission.ts';
import { runCommand, serveCommand } from '../http/command-endpoint.ts';
import { UPSTASH_PATH } from '../http/connections.ts';
import { HttpError } from '../http/errors.ts';
import { SLICE_BYTES, takeOver } from '../http/long-responses.ts';
import { fail } from '../json/http-failure.ts';
import type { ReplyError } from '../json/json-reply.ts';
import { argumentsOf, isOutage, Pipeline, rejectionOf } from './pipeline.ts';
import { Base64Reply, errorResponseOf, responseOf, Utf8Reply } from './reply.ts';
import { subscribe } from './subscription.ts';

const JSON_TYPE = 'application/json';
const COMMAND_ROUTE = `${UPSTASH_PATH}/*`;
const NO_TOKEN = 'send Authorization: Bearer <token>, where the token is a password, or user:password';

type Handler = (request: FastifyRequest, reply: FastifyReply) => Promise<unknown>;

export function addUpstashRoutes(
  app: FastifyInstance,
  options: UserRouteOptions,
  servicesOf: () => ApiServices,
): void {
  const withCaller = async (
    request: FastifyRequest,
    reply: FastifyReply,
    serve: (caller: Caller) => Promise<unknown>,
  ): Promise<unknown> => {
    const caller = await callerOf(options, request, reply, 'lease');
    return caller === null ? reply : serve(withReplyType(caller));
  };
  const command = (
    request: FastifyRequest,
    reply: FastifyReply,
    args: readonly string[],
  ): Promise<unknown> => {
    const resolved = resolve(args);
    return serveCommand(options, request, reply, resolved, async (admitted) => {
      const caller = withReplyType(admitted);
      return responseOf(await runCommand(caller, resolved, args), caller.replyType);
    });
  };
  const inBody: Handler = (request, reply) => command(request, reply, argumentsOf(request.body));
  const inPath: Handler = (request, reply) => {
    const args = argumentsIn(request.originalUrl, '');
    // Clients send the body `[]` with a subscription.
    if (!/^p?subscribe$/i.test(args[0] ?? ''))
      return command(request, reply, argumentsIn(request.originalUrl, request.body));
    return withCaller(request, reply, (caller) => subscribe(caller, servicesOf(), args).then(() => reply));
  };
  const pipeline: Handler = async (request, reply) => {
    const commands = commandsOf(request);
    if (commands.length > 1)
      return withCaller(request, reply, (caller) => sendPipeline(caller, servicesOf(), commands));
    try {
      const response = await command(request, reply, argumentsOf(commands[0]));
      return reply.sent ? reply : [response];
    } catch (error) {
      if (isOutage(rejectionOf(error))) throw error;
      return [errorResponseOf(rejectionOf(error))];
    }
  };
  const transaction: Handler = (request, reply) =>
    withCaller(request, reply, async (caller) => {
      const calls = commandsOf(request).map((items) => transactionCallOf(caller, argumentsOf(items)));
      return (await submitPermitted(caller, calls)).map((result) => responseOf(result, caller.replyType));
    });

  void app.register((scope, _options, done) => {
    scope.addHook('onRequest', checkHeaders);
    scope.addHook('onRequest', rejectUnauthenticated(options));
    scope.addContentTypeParser<Buffer>(RAW_TYPE, { parseAs: 'buffer' }, (_request, body, next) =>
      next(null, body.toString('latin1')),
    );
    scope.addHook('preSerialization', (_request, { statusCode }, payload, next) => {
      const { error } = payload as { readonly error?: ReplyError | string };
      if (typeof error !== 'object') return next(null, payload);
      // HTTP's own codes are in lower case. A script may choose such a code too, but only with 400.
      const code = statusCode !== 400 && /^[a-z]/.test(error.code) ? 'ERR' : error.code;
      return next(null, errorResponseOf({ ...error, code }));
    });
    const config = { ownGuard: true, problems: false, numberArguments: true };
    const route = { bodyLimit: options.maxRequestBytes, exposeHeadRoute: false, config };
    for (const url of [UPSTASH_PATH, `${UPSTASH_PATH}/`]) scope.post(url, route, inBody);
    scope.post(`${UPSTASH_PATH}/pipeline`, route, pipeline);
    scope.post(`${UPSTASH_PATH}/multi-exec`, route, transaction);
    scope.route({
      ...route,
      method: ['GET', 'POST', 'PUT'],
      url: COMMAND_ROUTE,
      config: { ...config, readsQuery: true },
      handler: inPath,
    });
    done();
  });
}

function checkHeaders(
  { headers, routeOptions }: FastifyRequest,
  reply: FastifyReply,
  next: () => void,
): void {
  // curl declares every body as a form.
  headers['content-type'] = routeOptions.url === COMMAND_ROUTE ? RAW_TYPE : JSON_TYPE;
  if (!/^bearer\b/i.test(headers.authorization ?? '')) fail(reply, 401, 'NOAUTH', NO_TOKEN);
  else if ((headers['upstash-response-format'] ?? 'json') !== 'json')
    fail(reply, 400, 'ERR', 'the only Upstash-Response-Format is json; for RESP, use the Redis port');
  else next();
}

function withReplyType(caller: Caller): Caller {
  const isBase64 = caller.request.headers['upstash-encoding'] === 'base64';
  return { ...caller, replyType: isBase64 ? Base64Reply : Utf8Reply };
}

function commandsOf({ body }: FastifyRequest): readonly unknown[] {
  if (Array.isArray(body) && body.length > 0) return body;
  throw new HttpError(400, 'ERR', 'the body must be a JSON array of commands');
}

/** `/set/a?EX=10` with the body `1` is `SET a 1 EX 10`. The parameter `db` selects the database. */
function argumentsIn(url: string, body: unknown): string[] {
  const [, path = '', query = ''] = /\/upstash\/([^?]*)\??(.*)/.exec(url) ?? [];
  const parameters = query.split('&').filter((each) => !/^(?:db=|_token=|$)/.test(each));
  return [
    ...path.split('/').map(decoded),
    ...(typeof body === 'string' && body !== '' ? [body] : []),
    ...parameters.flatMap((each) => each.split(/=(.*)/, 2)).map(decoded),
  ];
}

/** A long response is sent while the commands run, so that it takes little memory. */
async function sendPipeline(
  caller: Caller,
  { longResponses }: ApiServices,
  commands: readonly unknown[],
): Promise<FastifyReply> {
  const reply = caller.reply.type(JSON_TYPE);
  let response: ServerResponse | undefined;
  let [text, separator] = ['', '['];
  using _body = { [Symbol.dispose]: () => reply.server.releaseBody(caller.request) };
  for await (const responses of new Pipeline(caller).run(commands)) {
    text += separator + JSON.stringify(responses).slice(1, -1);
    separator = ',';
    if (text.length >= SLICE_BYTES) {
      await longResponses.write((response ??= takeOver(reply)), [Buffer.from(text)]);
      text = '';
    }
    if (caller.request.socket.destroyed) break;
  }
  if (response === undefined) return reply.send(`${text}]`);
  response.end(`${text}]`);
  return reply;
}
