/**
 * `POST /v1/command`: runs one command over HTTP, on any node. The body is a JSON array, the command and its
 * arguments: strings, or `{"base64": "…"}` for bytes that are not text. The answer is `{"result": …}` or
 * `{"error": {code, message}}`.
 *
 * A node that does not lead forwards the command to the leader. A redirect would not do: `fetch` would drop
 * the password on the way to another host, and `curl` would stop.
 *
 * With `Idempotency-Key` a write runs once, however often the request is sent: see the store's
 * `exactly-once.ts`. A repeated request with the same key gets the first answer, and the header
 * `Idempotency-Replayed: true`.
 *
 * A page of another site can't send such requests for its visitor: a browser asks for consent before it posts
 * JSON to another site, and a node never gives consent. On a node without a password, pages with a domain
 * name are refused, too: the owner of a domain could point its name at this machine.
 */
import { createHash } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import type { Denial } from '../../store/acl/rights.ts';
import type { Call, CommandSpec } from '../../store/command.ts';
import { FOR_USER } from '../../store/commands/on-behalf.ts';
import { KEY_BYTES_MAX, type Once } from '../../store/replicated/exactly-once.ts';
import { noReply } from '../../store/reply.ts';
import { type Refusal, refusalOf } from '../access/acl-log.ts';
import type { Activity } from '../activity/activity.ts';
import type { Engine } from '../engine/engine.ts';
import type { Client, Request } from '../engine/request.ts';
import { clusterDown } from '../errors.ts';
import { type Forwarder, LEADER_WAIT_MS } from '../forwarding/follower.ts';
import { JsonReply, type ReplyError } from './json-reply.ts';
import { fromNamedPage } from './browser-guard.ts';
import { type Asker, denialText, permittedTo } from '../access/permission.ts';
import { quoted } from '../resp/quoted.ts';
import type { Command, PureCommand } from '../commands/context.ts';
import { resolve } from '../commands/table.ts';
import { credentialsOf, type User, type Users } from '../access/users.ts';
import { TOO_MANY_LOGINS } from '../access/login-queue.ts';
import type { NodeTls } from '../tls/node-tls.ts';

export const COMMAND_PATH = '/v1/command';

/** Bytes that are kept of the SHA-256 of a command: half of it is plenty against accidents. */
const FINGERPRINT_BYTES = 16;

const NOT_SERVING = 'this node does not serve clients now; its log says why';
const NOT_CAUGHT_UP = 'this node was started and has not caught up with the cluster yet; retry in a moment';

/** Pause before looking for a leader again. */
const LEADER_CHECK_MS = 50;

/** The HTTP status of errors about cluster, key or user. All other errors are the command's own: 400. */
const STATUS: Readonly<Record<string, number>> = {
  BUSY: 503,
  CLUSTERDOWN: 503,
  OOM: 507,
  UNKNOWN: 504,
  TOOLONG: 502,
  APPLIED: 409,
  KEYREUSED: 422,
  NOAUTH: 401,
  NOPERM: 403,
};

/** The parts of a cluster's member that the endpoint needs. */
export interface CommandTarget {
  readonly engine: Pick<Engine, 'leading' | 'caughtUp' | 'submit' | 'now' | 'activity' | 'status'>;
  readonly forwarder: Pick<Forwarder, 'submit'>;
}

export interface CommandEndpointOptions {
  readonly users: Users;
  readonly tls?: NodeTls | null;
  /** Length of the longest body. */
  readonly maxRequestBytes: number;
  /** `null` while this node is not part of a cluster yet. */
  readonly target: () => CommandTarget | null;
  /** Why there is no target yet, as text. */
  readonly waiting: () => string;
}

export function addCommandEndpoint(app: FastifyInstance, options: CommandEndpointOptions): void {
  const { users, tls, maxRequestBytes, target, waiting } = options;
  users.refusals.logTo(app.log);
  void app.register((scope, _options, done) => {
    scope.removeContentTypeParser(['text/plain']);
    // Checked before the body, which may be long: strangers can't send one.
    scope.addHook('onRequest', async (request, reply) => {
      const node = target();
      // With TLS strangers learn nothing about the cluster.
      if (node === null) return fail(reply, 503, 'CLUSTERDOWN', tls ? NOT_SERVING : waiting());
      const { engine } = node;
      // A node that has not caught up knows only old users.
      if (!engine.caughtUp) await upToDate(engine);
      if (!engine.caughtUp) return fail(reply, 503, 'CLUSTERDOWN', NOT_CAUGHT_UP);
      if (!(await hadTurn(users, request, reply))) return reply;
      const certified = tls?.userOf(request.socket);
      // A user that this node does not know may just have been created on another node.
      if (users.shownBy(request.headers.authorization, certified) === null) await upToDate(engine);
      return (await admitted(users, request, reply, certified)) === null ? reply : undefined;
    });
    scope.post(COMMAND_PATH, { bodyLimit: maxRequestBytes }, (request, reply) =>
      serve(options, request, reply),
    );
    done();
  });
}

/** Requests whose password may be checked, as often as needed. */
const turnsTaken = new WeakSet<FastifyRequest>();

/** Waits behind wrong passwords, see `login-queue.ts`. Returns false after refusing the request. */
export async function hadTurn(users: Users, request: FastifyRequest, reply: FastifyReply): Promise<boolean> {
  if (turnsTaken.has(request)) return true;
  const had = (await users.turnOverHttp(request.ip, request.headers.authorization)) !== false;
  if (had) turnsTaken.add(request);
  else fail(reply, 429, 'BUSY', TOO_MANY_LOGINS);
  return had;
}

/** Returns the user of the request, as this node knows it now, or `null` after refusing the request. */
export async function admitted(
  users: Users,
  request: FastifyRequest,
  reply: FastifyReply,
  certified: string | null = null,
): Promise<User | null> {
  if (!(await hadTurn(users, request, reply))) return null;
  const { authorization, origin } = request.headers;
  const user = users.shownBy(authorization, certified);
  if (user === null) {
    await noteWrongPassword(users, request);
    reply.header('www-authenticate', 'Basic realm="kvorum"');
    fail(
      reply,
      401,
      'NOAUTH',
      'give the password: Authorization: Bearer <password> for the user default, or Basic for any',
    );
    return null;
  }
  if (!users.open || !fromNamedPage(request.headers)) return user;
  fail(reply, 403, 'NOPERM', `pages of ${origin} may not send commands to a node without a password`);
  return null;
}

/** Notes a wrong password. Resolves when the client may get the answer. */
export async function noteWrongPassword(users: Users, request: FastifyRequest): Promise<void> {
  const shown = credentialsOf(request.headers.authorization);
  // A request without credentials is no guess.
  if (shown === null) return;
  noteRefusal(users, request, 'auth', 'HTTP', shown.name);
  const ms = users.refusals.wrongPassword(request.ip, 'a wrong password over HTTP');
  if (ms > 0) await sleep(ms, undefined, { ref: false });
}

function noteRefusal(
  { aclLog }: Users,
  request: FastifyRequest,
  reason: Refusal['reason'],
  object: string,
  user: string,
): void {
  const client = clientOf(addressOf(request));
  aclLog.add({ reason, context: 'toplevel', object, user, client }, performance.now());
}

/** Describes a client for ACL LOG. */
function clientOf(address: string): string {
  return `addr=${address} cmd=http`;
}

function addressOf({ ip, socket }: FastifyRequest): string {
  return `${ip}:${socket.remotePort ?? 0}`;
}

/**
 * Waits until this node has applied all that was acknowledged before on any node, changes of users included.
 * Returns false when no leader was found for longer than an election takes.
 */
export async function upToDate(engine: CommandTarget['engine']): Promise<boolean> {
  const until = performance.now() + LEADER_WAIT_MS;
  // The round by which the node itself catches up may end later than this one.
  while (!(await readRound(engine)) || !engine.caughtUp) {
    if (performance.now() > until) return false;
    await sleep(LEADER_CHECK_MS, undefined, { ref: false });
  }
  return true;
}

/** Returns false when there is no leader. */
function readRound(engine: CommandTarget['engine']): Promise<boolean> {
  const { promise, resolve: done } = Promise.withResolvers<boolean>();
  const client: Client = {
    reply: noReply,
    settled: () => done(true),
    watched() {},
    repeated() {},
    refused() {},
  };
  engine.submit('read', { kind: 'text', client, write() {}, refused: () => done(false) });
  return promise;
}

async function serve(
  options: CommandEndpointOptions,
  request: FastifyRequest,
  reply: FastifyReply,
): Promise<FastifyReply> {
  const { users, target, waiting } = options;
  const args = argumentsOf(request.body);
  if (typeof args === 'string') return fail(reply, 400, 'ERR', args);
  const key = request.headers['idempotency-key'];
  if (key !== undefined && (typeof key !== 'string' || key === '' || key.length > KEY_BYTES_MAX))
    return fail(reply, 400, 'ERR', `an Idempotency-Key has 1 to ${KEY_BYTES_MAX} characters`);
  const node = target();
  if (node === null) return fail(reply, 503, 'CLUSTERDOWN', waiting());
  const { engine } = node;
  const { activity } = engine;
  const failed = (text: string): Answer => answered(activity, (json) => json.error(text));
  const command = resolve(args);
  if (typeof command === 'string') return send(reply, failed(command));
  // The body may have taken long to arrive. The rights that count are those of now, when the command runs.
  if (command.kind !== 'pure' && !(await upToDate(engine)))
    return send(reply, failed(clusterDown(engine.status().state)));
  const user = await admitted(users, request, reply, options.tls?.userOf(request.socket));
  if (user === null) return reply;
  const denial = user.restricted ? user.rights.check(command, args) : null;
  if (denial !== null) {
    const { reason, position } = denial;
    activity.rejected(command);
    noteRefusal(
      users,
      request,
      reason,
      reason === 'command' ? command.name : (args[position] ?? ''),
      user.name,
    );
    users.refusals.note(request.ip, `'${command.name}' of the user ${quoted(user.name)} over HTTP`);
    return send(reply, failed(denialText(command, denial)));
  }
  const from = addressOf(request);
  const show = (): void => {
    if (!activity.monitors.none) activity.monitors.show(command, args, from, engine.now());
  };
  if (command.kind === 'pure') {
    show();
    activity.counts(command);
    return send(
      reply,
      answered(activity, (json) => command.answer(args, engine.now(), json)),
    );
  }
  const call = callOf(command, args, users);
  if (call === null) {
    activity.rejected(command);
    return send(reply, failed(`ERR '${command.name}' needs a client connection, which HTTP does not have`));
  }
  show();
  if (typeof call === 'string') return send(reply, failed(call));
  return send(reply, await new Asked(node, users, user, call, key ?? null, from).run());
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

/** The answer to a command. */
interface Answer {
  readonly json: JsonReply;
  /** Whether the answer was kept from the first time that the request was sent. */
  readonly replayed: boolean;
}

function answered({ errored }: Activity, write: (json: JsonReply) => void): Answer {
  const json = new JsonReply(errored);
  write(json);
  return { json, replayed: false };
}

function send(reply: FastifyReply, { json, replayed }: Answer): FastifyReply {
  if (replayed) reply.header('idempotency-replayed', 'true');
  const { failure } = json;
  if (failure === null) return reply.send({ result: json.result ?? null });
  return fail(reply, STATUS[failure.code] ?? 400, failure.code, failure.message);
}

function fail(reply: FastifyReply, status: number, code: string, message: string): FastifyReply {
  const error: ReplyError = { code, message };
  return reply.code(status).send({ error });
}

const NO_ARGUMENTS =
  'the body must be a JSON array: the command and its arguments, each a string or {"base64": "…"}';
const HALF_A_CHARACTER =
  'a string ends or begins with half of a character (a lone surrogate such as \\ud83d), as a text that was cut; send whole ' +
  'characters, or bytes as {"base64": "…"}';

/** Returns the arguments as byte strings, or the error in the body. */
function argumentsOf(body: unknown): string[] | string {
  if (!Array.isArray(body) || body.length === 0) return NO_ARGUMENTS;
  const args: string[] = [];
  for (const item of body as readonly unknown[]) {
    if (typeof item === 'string') {
      if (!item.isWellFormed()) return HALF_A_CHARACTER;
      args.push(Buffer.from(item, 'utf8').toString('latin1'));
    } else if (typeof item === 'object' && item !== null && 'base64' in item && isBase64(item.base64))
      args.push(Buffer.from(item.base64, 'base64').toString('latin1'));
    else return NO_ARGUMENTS;
  }
  return args;
}

/** Whether the value is valid base64. Node skips wrong characters, and would store other bytes than sent. */
function isBase64(value: unknown): value is string {
  if (typeof value !== 'string') return false;
  const digits = value.length - (/={1,2}$/.exec(value)?.[0].length ?? 0);
  const strange = value.search(/[^\w+/-]/);
  return (strange === -1 || strange === digits) && digits % 4 !== 1;
}

/** A command on its way to the leader, which may be this node. */
class Asked implements Client, Asker {
  readonly reply: JsonReply;
  readonly remoteAddress: string;
  readonly #node: CommandTarget;
  readonly #users: Users;
  readonly #user: User;
  readonly #request: Request;
  readonly #write: boolean;
  #replayed = false;
  /** Whether the request was forwarded, after this node refused it or without asking this node. */
  #forwarded = false;
  /** Calls of `settled` that don't count: the request was forwarded instead. */
  #passedOn = 0;
  #done: () => void = () => {};

  constructor(
    node: CommandTarget,
    users: Users,
    user: User,
    { command, args }: Call,
    key: string | null,
    remoteAddress: string,
  ) {
    this.reply = new JsonReply(node.engine.activity.errored);
    this.remoteAddress = remoteAddress;
    this.#node = node;
    this.#users = users;
    this.#user = user;
    this.#write = command.write;
    // The reply of a script depends on the rights of its user, so it is kept for that user alone.
    const asked =
      user.restricted && command.runsScripts === true ? [FOR_USER.writing, user.name, ...args] : args;
    const once = command.write && key !== null ? onceFor(key, asked) : null;
    this.#request = { kind: 'command', client: this, command, args, once };
  }

  get userName(): string {
    return this.#users.nameOf(this.#user);
  }

  async run(): Promise<Answer> {
    const { promise, resolve: done } = Promise.withResolvers<void>();
    this.#done = done;
    if (this.#node.engine.leading) this.#node.engine.submit(this.#write ? 'log' : 'read', this.#request);
    else this.#forward();
    await promise;
    return { json: this.reply, replayed: this.#replayed };
  }

  permitted(request: Request): Request {
    return permittedTo(this.#users.current(this.#user), request, this);
  }

  noteDenial(denial: Denial, command: CommandSpec, args: readonly string[]): void {
    const refusal = refusalOf(denial, command, args, this.userName, false);
    this.#users.aclLog.add({ ...refusal, client: clientOf(this.remoteAddress) }, performance.now());
  }

  #forward(): void {
    this.#forwarded = true;
    this.#node.forwarder.submit(this.#request);
  }

  settled(): void {
    if (this.#passedOn > 0) this.#passedOn -= 1;
    else this.#done();
  }

  watched(): void {}

  repeated(): void {
    this.#replayed = true;
  }

  refused(): void {
    if (this.#forwarded) {
      this.reply.error(clusterDown(this.#node.engine.status().state));
      return;
    }
    this.#passedOn += 1;
    this.#forward();
  }
}

function onceFor(key: string, args: readonly string[]): Once {
  const hash = createHash('sha256');
  // Includes the lengths, so that no two lists of arguments make the same text.
  for (const arg of args) hash.update(`${arg.length} ${arg} `, 'latin1');
  return { kind: 'key', key, fingerprint: hash.digest().toString('latin1', 0, FINGERPRINT_BYTES) };
}
