/**
 * `POST /v1/command`: runs one command over HTTP, on any node. The body is a JSON array, the command and its
 * arguments: strings, numbers, or `{"base64": "…"}` for bytes that are not text. The response is `{"result":
 * …}`. With another content type, it takes the shared requests of `connect()`: see `shared-request.ts`.
 *
 * A page of another site can't send such requests for its visitor: a browser sends a CORS preflight before it
 * posts JSON to another site, and a node never approves it.
 */
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import { acceptsFrames, MERGED_COMMAND } from '../../common/frame.ts';
import type { Call } from '../../store/command.ts';
import type { Users } from '../access/users.ts';
import type { Command, PureCommand } from '../commands/context.ts';
import { resolve } from '../commands/table.ts';
import {
  type Caller,
  callerOf,
  checkPermissions,
  checkSelect,
  rejectHttpRequest,
  rejectUnauthenticated,
  serveInEngine,
  type UserRouteOptions,
} from './admission.ts';
import { HttpError } from './errors.ts';
import { bytesFrom } from './json-bytes.ts';
import type { Json } from '../json/json-reply.ts';
import { addTimeHeader, idempotencyKeyOf } from './idempotency.ts';
import type { ClientOf } from './memory.ts';
import { admitMerged } from './merged-request.ts';
import { addFrameParser, SharedCommands, SharedResponse } from './shared-request.ts';
import { replyFor, resultOf, show, submitCommand, submitTransaction } from './submission.ts';

const NO_ARGUMENTS =
  'the body must be a JSON array: the command and its arguments, each a string, a number or {"base64": "…"}';

export function addCommandEndpoint(
  app: FastifyInstance,
  options: UserRouteOptions,
  clientOf: ClientOf,
): void {
  options.users.denialLogger.logTo(app.log);
  void app.register((scope, _options, done) => {
    scope.removeContentTypeParser(['text/plain']);
    scope.addHook('onRequest', rejectUnauthenticated(options));
    addFrameParser(scope);
    addTimeHeader(scope, options);
    const config = {
      ownGuard: true,
      numberArguments: true,
      headers: ['idempotency-key', 'idempotency-since'],
    };
    const route = { bodyLimit: options.maxRequestBytes, config };
    scope.post('/v1/command', route, async (request, reply) => {
      const { body } = request;
      if (body instanceof SharedCommands && acceptsFrames(request.headers))
        return serveInEngine(options, request, reply, 'lease', (caller) =>
          new SharedResponse(caller, clientOf).serve(body),
        );
      const args = argumentsOf(body);
      const key = idempotencyKeyOf(request);
      if (args[0] === MERGED_COMMAND)
        return serveInEngine(options, request, reply, 'lease', async (caller) => ({
          result: await submitTransaction(caller, admitMerged(caller, args, key)),
        }));
      const command = resolve(args);
      return serveCommand(options, request, reply, command, async (caller) => ({
        result: await runCommand(caller, command, args),
      }));
    });
    done();
  });
}

/** Admits the request of one command, with the proof that it needs. `command`: or the error in its place. */
export async function serveCommand(
  options: UserRouteOptions,
  request: FastifyRequest,
  reply: FastifyReply,
  command: Command | string,
  serve: (caller: Caller) => Promise<unknown>,
): Promise<unknown> {
  if (typeof command !== 'string' && command.kind === 'data')
    return serveInEngine(options, request, reply, 'lease', serve);
  const readsState = typeof command !== 'string' && command.kind !== 'pure';
  const caller = await callerOf(options, request, reply, readsState ? 'lease' : null);
  return caller === null ? reply : serve(caller);
}

function argumentsOf(body: unknown): readonly string[] {
  if (body instanceof SharedCommands && body.commands.length === 1) return body.commands[0] ?? [];
  if (!Array.isArray(body) || body.length === 0) throw new HttpError(400, 'ERR', NO_ARGUMENTS);
  return body.map((item) => bytesFrom(item, NO_ARGUMENTS));
}

export async function runCommand(
  caller: Caller,
  command: Command | string,
  args: readonly string[],
): Promise<Json> {
  if (typeof command === 'string') rejectHttpRequest(caller, command);
  const { engine, users } = caller;
  checkPermissions(caller, command, args);
  if (command.kind === 'pure') {
    checkSelect(caller, command, args);
    show(caller, command, args);
    engine.activity.counts(command);
    const json = replyFor(caller);
    command.writeReply(args, engine.store, json);
    return resultOf(json);
  }
  const call = callOf(command, args, users);
  if (call === null) {
    engine.activity.rejected(command);
    rejectHttpRequest(caller, `ERR '${command.name}' needs a client connection, which HTTP does not have`);
  }
  show(caller, command, args);
  return typeof call === 'string' ? rejectHttpRequest(caller, call) : submitCommand(caller, call);
}

/** Returns the call for the engine, or an error; `null` when the command needs a connection. */
function callOf(
  command: Exclude<Command, PureCommand>,
  args: readonly string[],
  users: Users,
): Call | string | null {
  if (command.kind === 'data') return { command, args };
  return command.kind === 'local' ? (command.proposal?.(users, args) ?? null) : null;
}
