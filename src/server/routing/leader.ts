/** Runs forwarded requests on the leader as if their clients were here, and returns the outcomes. */
import type { Denial } from '../../store/acl/permissions.ts';
import type { Call, CommandSpec } from '../../store/command.ts';
import type { ReplyEncoder } from '../../store/encoding/encoded-reply.ts';
import { loggedCommand } from '../../store/encoding/logged.ts';
import { BATCH_BYTES_MAX } from '../engine/batching/batch.ts';
import type { Engine } from '../engine/engine.ts';
import { BACKPRESSURE, NOT_LEADER, type Outcome, UNKNOWN } from '../engine/outcome.ts';
import {
  callsOf,
  type Client,
  type ClientIdentity,
  type FlowControl,
  isBlocking,
  isWrite,
  type Request,
  type RequestOrder,
  unknownToLeader,
} from '../engine/request.ts';
import {
  type DecodedRequest,
  decodeRequests,
  encodeOutcomes,
  type ForwardedOutcome,
  type Sender,
} from './codec.ts';
import type { Withdrawable } from './deadlines.ts';
import { MeasuringEncoder, SHORT_REPLY_BYTES } from '../reply-limit.ts';
import { CLIENT_REPLY_BYTES } from './reply-limits.ts';
import { PROXY_MODE, routeInShard } from './router.ts';
import { deniedRequestOf } from '../access/acl-log.ts';
import { type Requester, permittedTo } from '../access/permission.ts';
import type { User, Users } from '../access/users.ts';
import { databaseAfter } from '../../store/commands/databases.ts';
import { slotCommandOf } from '../../store/commands/cluster-keys.ts';

/**
 * Size limit for one reply, and for the total of the replies to an RPC's writes and the reads before them.
 */
export const FORWARDED_REPLY_BYTES_MAX: number = 64 * 1024 * 1024;
/**
 * Once the replies exceed this size, the reads after the last write are postponed to the next RPC: they are
 * reported as not run.
 */
export const LARGE_RESPONSE_BYTES: number = 8 * 1024 * 1024;
/**
 * Returns the maximum size of a forwarding RPC. `maxRequestBytes` limits the calls of a transaction and its
 * watched keys separately, and a one-byte argument is encoded as two bytes. A batch's size does not include
 * the users, addresses and names of its clients.
 */
export function forwardedBytesMax(maxRequestBytes: number): number {
  return 4 * maxRequestBytes + 2 * BATCH_BYTES_MAX;
}

/**
 * Runs the requests of one RPC, in order. Rejects without running any if the bytes are not valid requests.
 * `deletedAt`: when a user was last deleted, as an index in the forwarding node's log: see {@link Sender}.
 * `isAbandoned`: whether the forwarding node has stopped waiting for the response.
 */
export async function runForwarded(
  engine: Pick<Engine, 'leading' | 'submit' | 'activity' | 'now' | 'store'>,
  body: Uint8Array,
  users: KnownUsers,
  deletedAt: () => number = () => users.deletedAt,
  isAbandoned: (() => boolean) | null = null,
  withdrawable: Withdrawable | null = null,
): Promise<Uint8Array> {
  const arrived = decodeRequests(body);
  const { promise, resolve: done } = Promise.withResolvers<void>();
  const rpc: RpcState = {
    bytes: 0,
    last: null,
    open: arrived.length,
    order: { isForwarded: true, isCut: false },
    deletedAt,
    isAbandoned,
    withdrawable,
    withdrawnFrom: Infinity,
    done,
  };
  const clients = arrived.map((each, at) => new ForwardedClient(rpc, users, each, at));
  const requests = arrived.map((each, at) => requestOf(each, clients[at] as ForwardedClient));
  // All requests take one lane, so they run in order.
  const lastWrite = requests.findLastIndex(isWrite);
  const route = routeInShard(engine, lastWrite !== -1, PROXY_MODE);
  for (const client of clients.slice(lastWrite + 1)) client.afterWrites = true;
  arrived.forEach(({ limits }, at) => {
    const client = clients[at] as ForwardedClient;
    if (limits === null) return;
    if (limits.previous > 0) client.previous = clients[at - limits.previous];
    // A read before a write can't be repeated later.
    if (limits.replyBytesMax > 0 && (client.afterWrites || isWrite(requests[at] as Request)))
      client.replyBytesMax = limits.replyBytesMax;
  });
  // The forwarding node may still know a deleted user. It retries once it has applied the deletion.
  const isBehind = arrived.some(({ sender }) => sender !== null && sender.appliedIndex < deletedAt());
  // A leader that is still replaying its log may not have reached the cluster version that the forwarding
  // node knows.
  const isEarly = requests.some((request) => unknownToLeader(request, engine.store.format) !== null);
  for (const request of requests) {
    // A request is never forwarded twice.
    if (route !== 'leader' && !isBehind && !isEarly) {
      show(engine, request);
      engine.submit(route, request);
    } else request.client.complete(request, NOT_LEADER);
  }
  if (arrived.length > 0) await promise;
  return encodeOutcomes(clients.map((client) => client.outcome));
}

/** Shows a request to MONITOR. Only the node that forwarded the request knows its client. */
function show(engine: Pick<Engine, 'activity' | 'now'>, request: Request): void {
  const { monitors } = engine.activity;
  if (monitors.none) return;
  let { database = 0 } = request;
  for (const call of callsOf(request)) {
    database = databaseAfter(call, database);
    monitors.show(call.command, call.args, 'forwarded', engine.now(), database);
  }
}

export type KnownUsers = Pick<Users, 'get' | 'current' | 'deletedAt' | 'open' | 'aclLog'>;

/** State that the requests of one RPC share. */
interface RpcState {
  /** Total bytes of the replies so far, not counting the one in `last`. */
  bytes: number;
  last: ReplyEncoder | null;
  /** Number of requests that have no outcome yet. */
  open: number;
  /** Shared by all requests, because any two of them may come from the same client. */
  readonly order: RequestOrder;
  readonly deletedAt: () => number;
  /** If so, no more requests run, because later ones of their clients may have overtaken them. */
  readonly isAbandoned: (() => boolean) | null;
  readonly withdrawable: Withdrawable | null;
  /** The position of the first write that a withdrawal has stopped. No later request runs either. */
  withdrawnFrom: number;
  readonly done: () => void;
}

/** Stands in for the client of one request. */
class ForwardedClient implements Client, ClientIdentity, FlowControl, Requester {
  readonly identity: ClientIdentity = this;
  readonly flowControl: FlowControl = this;
  readonly replyLimit = null;
  readonly wait = null;
  outcome: ForwardedOutcome = NOT_LEADER;
  readonly #rpc: RpcState;
  readonly #position: number;
  readonly #users: KnownUsers;
  readonly #sender: Sender | null;
  readonly #origin: readonly string[];
  #user: User | undefined;
  /** Whether this request comes after all writes of the RPC. */
  afterWrites = false;
  /** The previous request of the same client in the RPC, and the bytes of the replies up to that one. */
  previous: ForwardedClient | undefined;
  #bytesBefore = 0;
  /** See `ClientLimits`. */
  replyBytesMax = 0;
  #encoder: ReplyEncoder | null = null;

  constructor(rpc: RpcState, users: KnownUsers, { sender, origin }: DecodedRequest, position: number) {
    this.#position = position;
    this.#origin = origin;
    this.#rpc = rpc;
    this.#users = users;
    this.#sender = sender;
    this.#user = sender === null ? undefined : users.get(sender.user);
  }

  get order(): RequestOrder {
    return this.#rpc.order;
  }

  get remoteAddress(): string {
    return this.#origin[0] ?? '';
  }

  get name(): string {
    return this.#origin[1] ?? '';
  }

  get userName(): string | undefined {
    return this.#sender?.user;
  }

  get mayNeedPassword(): boolean {
    return this.#sender?.mayNeedPassword === true;
  }

  isCongested(): boolean {
    return false;
  }

  defers(read: Request): boolean {
    return this.willDefer(read);
  }

  willDefer(request: Request): boolean {
    const { bytes, last, isAbandoned, withdrawable, withdrawnFrom } = this.#rpc;
    if (this.#position >= withdrawnFrom || isAbandoned?.() === true) return true;
    if (withdrawable?.isWithdrawn === true && isWrite(request)) {
      this.#rpc.withdrawnFrom = this.#position;
      return true;
    }
    if (!this.afterWrites || isBlocking(request)) return false;
    if (this.previous !== undefined) this.#bytesBefore = this.previous.#clientBytes;
    return this.#bytesBefore > CLIENT_REPLY_BYTES || bytes + (last?.length ?? 0) > LARGE_RESPONSE_BYTES;
  }

  permitted(request: Request): Request {
    const sender = this.#sender;
    if (sender === null) return request;
    // A leader that was just elected may learn of the user only now.
    if (this.#user === undefined && sender.appliedIndex >= this.#rpc.deletedAt())
      this.#user = this.#users.get(sender.user);
    const isKnown = !sender.mayNeedPassword || this.#users.open;
    return permittedTo(isKnown ? this.#users.current(this.#user) : undefined, request, this);
  }

  /** The bytes of the client's replies so far. Nothing may follow a reply that is withheld. */
  get #clientBytes(): number {
    return this.#encoder?.overflowed === true ? Infinity : this.#bytesBefore + (this.#encoder?.length ?? 0);
  }

  noteDenial(denial: Denial, command: CommandSpec, args: readonly string[], inTransaction: boolean): void {
    const denied = deniedRequestOf(denial, command, args, this.#sender?.user ?? '', inTransaction);
    this.#users.aclLog.add({ ...denied, client: 'addr=forwarded' }, performance.now());
  }

  get reply(): ReplyEncoder {
    if (this.#encoder === null) {
      const rpc = this.#rpc;
      // Replies are written sequentially, so the previous one is complete.
      rpc.bytes += rpc.last?.length ?? 0;
      const before = this.afterWrites ? 0 : rpc.bytes;
      const asked =
        this.replyBytesMax === 0 ? Infinity : Math.max(SHORT_REPLY_BYTES, this.replyBytesMax - rpc.bytes);
      this.#encoder = new MeasuringEncoder(Math.min(FORWARDED_REPLY_BYTES_MAX - before, asked));
      rpc.last = this.#encoder;
    }
    return this.#encoder;
  }

  complete(_request: Request, outcome: Outcome): void {
    this.outcome = this.#toForwarded(outcome);
    if (--this.#rpc.open === 0) this.#rpc.done();
  }

  #toForwarded(outcome: Outcome): ForwardedOutcome {
    switch (outcome.kind) {
      case 'replied':
        return this.#withReply(outcome.repeated);
      case 'notRun':
        // Only a node that has sent limits can decode `withheldBytes`.
        return outcome.reason === 'backpressure' && this.#bytesBefore > CLIENT_REPLY_BYTES
          ? { ...outcome, withheldBytes: 0 }
          : outcome;
      case 'watched':
      case 'blocked':
      case 'unknown':
        return outcome;
      case 'lost':
      case 'cancelled':
        return UNKNOWN;
    }
  }

  #withReply(repeated: boolean): ForwardedOutcome {
    const encoder = this.reply;
    if (!encoder.overflowed) return { kind: 'reply', reply: encoder.view(), repeated };
    if (this.replyBytesMax === 0) return { kind: 'tooLong' };
    const bytes = encoder.size;
    const mayFitLater = this.afterWrites && bytes <= FORWARDED_REPLY_BYTES_MAX;
    return mayFitLater ? { ...BACKPRESSURE, withheldBytes: bytes } : { kind: 'tooLong', bytes };
  }
}

/** Looks up the commands. Throws if the forwarding node sent a command that this node does not know. */
function requestOf(arrived: DecodedRequest, client: ForwardedClient): Request {
  const { database } = arrived;
  switch (arrived.kind) {
    case 'watch':
      return { kind: 'watch', client, database, keys: arrived.keys };
    case 'command': {
      const { command, args } = callOf(arrived.args);
      const request: Request = { kind: 'command', client, database, command, args, once: arrived.once };
      // The client blocks on the forwarding node, which retries when it sees a change.
      return arrived.waits === 'no'
        ? request
        : { ...request, waits: { again: arrived.waits === 'again', starts: () => true } };
    }
    case 'transaction': {
      const { watches, once } = arrived;
      return { kind: 'transaction', client, database, calls: arrived.calls.map(callOf), watches, once };
    }
  }
}

function callOf(args: readonly string[]): Call {
  const command = loggedCommand(args, true) ?? slotCommandOf(args);
  if (command !== undefined) return { command, args };
  throw new Error(`a forwarded '${args[0] ?? ''}' is unknown here; run the same release on all nodes`);
}
