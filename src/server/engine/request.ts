/**
 * Client requests to the engine: how replies are delivered, which keys a request uses, and how much memory it
 * takes.
 */
import { type Call, type DataCommand, decidesOutcome, mayWrite, type Watch } from '../../store/command.ts';
import { tooNew, unloggable, optionTooNew } from '../../store/encoding/logged.ts';
import { estimatedSteps, mayBeSlow } from '../../store/estimate.ts';
import type { Databases } from '../../store/keyspace/databases.ts';
import { hasKeys } from '../../store/key-specs.ts';
import type { Once } from '../../store/replicated/exactly-once.ts';
import { noReply, type ReplyWriter } from '../../store/reply.ts';
import type { ClientWait, WriteStep } from '../abandonment/client-wait.ts';
import { ERRORS, errorText, noDatabasesAt } from '../errors.ts';
import type { ReplyLimit } from '../reply-limit.ts';
import { selectedCommand, withOneDatabase } from '../../store/commands/databases.ts';
import { FORMAT_MAX, FORMAT_OF } from '../../store/entry-format.ts';
import { CANCELLED, type Outcome } from './outcome.ts';
import type { ForwardingObserver } from './reply-position.ts';
import { Group, type GroupOwner } from './request-group.ts';

/** Memory that a request takes besides the bytes of its arguments. */
const REQUEST_OVERHEAD_BYTES = 96;
/** Memory of an argument besides its bytes: the header of its string, and its place in the array. */
const ARGUMENT_OVERHEAD_BYTES = 32;

/** The engine's view of a connection, or of any other caller. */
export interface Client {
  readonly identity: ClientIdentity;
  /** Takes the replies to the client's requests, in the order in which the client submitted them. */
  readonly reply: ReplyWriter;
  /** Null if the client takes every reply at once. Its requests are never returned for backpressure. */
  readonly flowControl: FlowControl | null;
  /** The group of the client's pending requests. Null if the client submits single requests. */
  readonly group: RequestGroup | null;
  /**
   * Called once for each request that is not handed back, in order, and possibly while an entry is being
   * applied.
   * `request` may be a replacement, such as one that only replies with an error. Switch over the outcome, and
   * end with `outcome satisfies never`, so that a missing case does not compile.
   */
  complete(request: Request, outcome: Outcome): void;
}

/** Who sends a request. Wrappers of a client share its identity. */
export interface ClientIdentity {
  /** For SLOWLOG and the log. Empty if unknown. */
  readonly remoteAddress: string;
  readonly name: string;
  /** The user whose permissions apply. Without a user, requests have the node's own permissions. */
  readonly userName: string | undefined;
  /**
   * Whether the client is the `default` user and has sent no password, although one may be required,
   * according to what this node knows now or knew when the client connected.
   */
  readonly mayNeedPassword: boolean;
  /** Set by CLIENT NO-TOUCH. */
  readonly noTouch?: boolean;
  /** Whether the client has sent a WATCH that still applies. */
  readonly isWatching?: boolean;
  /** Null unless the client has a connection to this node. */
  readonly wait: ClientWait | null;
  /** Missing unless the client has a Redis connection to this node. */
  readonly consistency?: ForwardingObserver<Request>;
  /**
   * Checks the request against the user's current permissions and returns the request to run; see
   * `permission.ts`. Called when a read runs, or before a write is proposed.
   */
  permitted(request: Request): Request;
}

/** Keeps the unread replies of a client within bounds. */
export interface FlowControl {
  /** Limits the replies that other nodes send. */
  readonly replyLimit: ReplyLimit | null;
  /**
   * Whether the peer has to read its replies before more requests run. `read`: the read that would run next
   * on this node, which may also have to wait for memory.
   */
  isCongested(read: Request | null): boolean;
  /** Set if the client's requests for different shards may run in any order. */
  readonly reorderBuffer?: ReorderBuffer | null;
  readonly replySink?: ReplySink | undefined;
}

/** The memory that a fetch needs: for its next step, and for the whole rest of its reply. */
export interface ReplyFetch {
  readonly bytesMin: number;
  readonly bytesMax: number;
  /** Whether the node that holds the reply may be about to stop. */
  readonly isUrgent: () => boolean;
}

/** A connection that takes a long reply in chunks: see `routing/reply-fetcher.ts`. */
export interface ReplySink {
  readonly writer: ReplyWriter & {
    bulkHeader(length: number): void;
    bulkPart(bytes: Buffer, isLast: boolean): void;
  };
  /** While this is set, nothing else may be written. */
  isWithinReply: boolean;
  readonly isClosed: boolean;
  /** Changes whenever the client reads; null if it has read everything. */
  readonly progress: number | null;
  /** Resolves to the bytes that are reserved. Those may be too few only if the client has gone. */
  reserve(fetch: ReplyFetch): Promise<number>;
  /** Makes {@link reserve} check again whether the whole rest fits. */
  wake(): void;
  /** Sends what was written, and releases that much of the reservation. */
  written(reservedBytes: number): void;
  disconnect(): void;
}

/** Keeps the replies that arrive before their turn: see `shards/proxy/relaxed-order.ts`. */
export interface ReorderBuffer {
  /** False while there is no memory for more. */
  readonly takesEarlyReplies: boolean;
  /** Returns where the replies to the first `count` pending requests belong. */
  pendingPositions(count: number): readonly number[];
  /** Replaces `Client.complete`. `reply`: encoded; empty unless the outcome is `replied`. */
  completeAt(position: number, request: Request, outcome: Outcome, reply: Uint8Array): void;
}

/** See `request-group.ts`. */
export type RequestGroup = Group<Request>;

/** The client of this node's own requests. It has all permissions, and ignores replies and outcomes. */
export const NODE_CLIENT: Client = {
  identity: {
    remoteAddress: '',
    name: '',
    userName: undefined,
    mayNeedPassword: false,
    wait: null,
    permitted: (request) => request,
  },
  reply: noReply,
  flowControl: null,
  group: null,
  complete() {},
};

/** Applies the client's current permissions and returns the request to run. */
export function permitted(request: Request): Request {
  return request.client.identity.permitted(request);
}

/** One request of a client. */
export type Request = {
  /** The database that the client had selected. Missing: 0. */ readonly database?: number;
} & (
  | {
      readonly kind: 'command';
      readonly client: Client;
      readonly command: DataCommand;
      readonly args: readonly string[];
      /** Identifies an idempotent write, which must not run twice; `null` for reads and other writes. */
      readonly once: Once | null;
      /** Set if the command may block on a key instead of replying immediately. */
      readonly waits?: Waits;
    }
  | {
      readonly kind: 'transaction';
      readonly client: Client;
      readonly calls: readonly Call[];
      readonly watches: readonly Watch[];
      readonly once: Once | null;
    }
  | { readonly kind: 'watch'; readonly client: Client; readonly keys: readonly string[] }
  /** The reply to a rejected request, which has to wait for the ones before it. */
  | {
      readonly kind: 'text';
      readonly client: Client;
      readonly write: (reply: ReplyWriter) => void;
      readonly proof?: Proof;
    }
);

/** How a leader proves that it still leads. `lease` falls back to a round; use it only for clients' reads. */
export type Proof = 'round' | 'lease';

export type CommandRequest = Extract<Request, { kind: 'command' }>;

/** How a blocking command waits if it has nothing to return yet; see `blocking/blocked-clients.ts`. */
export interface Waits {
  /**
   * Whether the client is already blocked, so that this is a retry. If the retry can't run, the client stays
   * blocked.
   */
  readonly again: boolean;
  /**
   * Set if the client can block inside the entry, where its reply may follow those of later requests: the
   * keys that it is already blocked on, or none if the command is new.
   */
  readonly inEntry?: readonly string[] | undefined;
  /**
   * Set for a KVORUM.LOCK whose delay would hold up no other client, unlike that of a forwarded request: see
   * `batching/lingering.ts`.
   */
  readonly mayLinger?: boolean;
  /** Names the client in the entry, if it is a follower's: see `routing/follower-waits.ts`. */
  readonly ticket?: string | undefined;
  /**
   * Called when the request is dispatched, also after a wait for a slice or a slot. Returns false if it was
   * cancelled: see {@link dropIfCancelled}.
   */
  starts(): boolean;
}

/**
 * The queue that a request joins. `log`: for the next log entry; reads run in submission order among the
 * writes. `read`: for a ReadIndex round only. A client must not have requests pending in both lanes at the
 * same time.
 */
export type Lane = 'log' | 'read';

/** Whether the request is a retry for a client that is already blocked. */
export function isRetry(request: Request): request is CommandRequest {
  return request.kind === 'command' && request.waits?.again === true;
}

/** Requests with the same result must stay in order. */
export function senderOf(request: Request): object {
  const { client } = request;
  return client === NODE_CLIENT ? request : (client.group ?? client);
}

export function isBlocking(request: Request): boolean {
  return request.kind === 'command' && request.waits !== undefined;
}

/** Passes on the outcome of a request that the engine has run or given up. */
export function reportOutcome(request: Request, outcome: Outcome): void {
  const { client } = request;
  if (client.group === null) client.complete(request, outcome);
  else client.group.report(request, outcome);
}

/** The owner of a group whose clients handle the outcome `notRun` themselves. */
export const NO_RETRIES: GroupOwner<Request> = {
  handBack(requests, why) {
    for (const request of requests) request.client.complete(request, why);
  },
};

/** Returns a group for a client that submits single requests. */
export function groupOfOne(request: Request): RequestGroup {
  return new Group(NO_RETRIES).add([request]);
}

/** Whether the request is a blocking command whose client has left, and so must not pop an element. */
export function isCancelled(request: Request): boolean {
  return request.kind === 'command' && request.waits?.starts() === false;
}

/**
 * Call when a request has been delayed. Completes it and returns true if it {@link isCancelled}. One that
 * shares its group has to keep its turn, and is checked just before it is proposed.
 */
export function dropIfCancelled(request: Request): boolean {
  if ((request.client.group?.length ?? 1) > 1 || !isCancelled(request)) return false;
  reportOutcome(request, CANCELLED);
  return true;
}

/** A blocked client waits on purpose, so its retries end only through {@link dropIfCancelled}. */
export function isAbandonedWrite(request: Request, step: WriteStep): boolean {
  return request.client.identity.wait?.isAbandoned(step) === true && isWrite(request) && !isRetry(request);
}

/** Call just before a request is proposed or forwarded. Returns it, or an error for an abandoned write. */
export function unlessAbandoned(request: Request, step: WriteStep): Request {
  if (!isAbandonedWrite(request, step)) return request;
  request.client.identity.wait?.onWriteDropped();
  return rejectedWith(errorText(ERRORS.abandoned), request);
}

/** Returns a replacement for the request that only replies with the error. */
export function rejectedWith(error: string, { client }: Request): Request {
  return { kind: 'text', client, write: (reply) => reply.error(error) };
}

/** Whether the request is written into the log entry. */
export function isWrite(request: Request): boolean {
  if (request.kind === 'command') return mayWrite(request) || request.once !== null;
  if (request.kind !== 'transaction') return false;
  return request.once !== null || request.calls.some(mayWrite);
}

/**
 * Returns the error for a request that some nodes could not decode from a log entry; null if all can.
 * `version`: the cluster version.
 */
export function unreadable(request: Request, version: number): string | null {
  if (version < FORMAT_OF.databases && usesDatabases(request)) return noDatabasesAt(version);
  return firstError(request, version, unreadableCall);
}

/** Returns the error for an option that needs a newer version of the cluster, in a read as in a write. */
export function unknownOption(request: Request, version: number): string | null {
  return version >= FORMAT_MAX ? null : firstError(request, version, optionTooNew);
}

/** Returns the error of the first command of the request that fails the check. */
function firstError(
  request: Request,
  version: number,
  check: (call: Call, version: number, once: Once | null) => string | null,
): string | null {
  if (request.kind === 'command') return check(request, version, request.once);
  if (request.kind !== 'transaction') return null;
  for (const call of request.calls) {
    const error = check(call, version, request.once);
    if (error !== null) return error;
  }
  return null;
}

function unreadableCall(call: Call, version: number, once: Once | null): string | null {
  if (!decidesOutcome(call.command) && once === null) return null;
  const error = tooNew(call, version);
  return error === null || withOneDatabase.has(call.command.name) ? unloggable(call, once) : error;
}

/** Returns the request as it runs in a log format that supports only one database. */
export function inOneDatabase(request: Request): Request {
  const older = <Some extends Call>(call: Some): Some => {
    const command = withOneDatabase.get(call.command.name);
    return command === undefined ? call : { ...call, command };
  };
  if (request.kind === 'command') return older(request);
  if (request.kind !== 'transaction' || request.calls.every((call) => older(call) === call)) return request;
  return { ...request, calls: request.calls.map(older) };
}

/** Returns the error for a request that the leader may not support; null if it does. */
export function unknownToLeader(request: Request, version: number): string | null {
  if (version < FORMAT_OF.databases && usesDatabases(request)) return noDatabasesAt(version);
  return firstError(request, version, tooNew);
}

/** Whether the request concerns a database other than 0. */
function usesDatabases(request: Request): boolean {
  if ((request.database ?? 0) !== 0) return true;
  if (request.kind !== 'transaction') return false;
  const { calls, watches } = request;
  return (
    calls.some(({ command }) => command === selectedCommand) ||
    watches.some(({ database = 0 }) => database !== 0)
  );
}

/** The commands of a request. */
export function callsOf(request: Request): readonly Call[] {
  return request.kind === 'command' ? [request] : request.kind === 'transaction' ? request.calls : [];
}

/** The number of commands of the request that {@link mayBeSlow}. */
export function slowCallsOf(request: Request): number {
  if (request.kind === 'command') return mayBeSlow(request) ? 1 : 0;
  if (request.kind !== 'transaction') return 0;
  let count = 0;
  for (const call of request.calls) if (mayBeSlow(call)) count++;
  return count;
}

/** Estimates the time of the request on the current data: see `store/estimate.ts`. */
export function estimatedStepsOf(request: Request, databases: Databases): number {
  if (request.kind === 'command') {
    const { command, args, database = 0 } = request;
    return mayBeSlow(request) ? estimatedSteps(command, args, databases.at(database)) : 0;
  }
  const keyspace = databases.at(request.database ?? 0);
  let steps = 0;
  for (const { command, args } of callsOf(request)) steps += estimatedSteps(command, args, keyspace);
  return steps;
}

/** Whether a broken clock could only make the reply to this read stale, and endanger no data. */
export function mayUseLease(request: Request): boolean {
  // The nodes' own requests have no user, also after they were forwarded.
  if (request.client.identity.userName === undefined)
    return request.kind === 'text' && request.proof === 'lease';
  // A value that is older than its watched version would make EXEC overwrite an update.
  if (request.client.identity.isWatching === true && request.kind !== 'watch') return false;
  return request.kind === 'command' ? !needsRound(request) : !callsOf(request).some(needsRound);
}

/** A script may call any read. */
function needsRound({ command }: Call): boolean {
  return command.needsRound === true || command.runsScripts === true;
}

/** Whether the request may depend on keys that it does not name. */
export function mayReadAnyKey(request: Request): boolean {
  if (request.kind === 'command') return readsUnnamedKeys(request);
  return request.kind === 'transaction' && request.calls.some(readsUnnamedKeys);
}

function readsUnnamedKeys({ command }: Call): boolean {
  return command.readsPatterns === true || !hasKeys(command);
}

/** Estimated memory of the request, in bytes. */
export function sizeOf(request: Request): number {
  switch (request.kind) {
    case 'command':
      return bytesOf(request.args);
    case 'transaction':
      return (
        request.calls.reduce((sum, { args }) => sum + bytesOf(args), REQUEST_OVERHEAD_BYTES) +
        request.watches.reduce((sum, { key }) => sum + REQUEST_OVERHEAD_BYTES + key.length, 0)
      );
    case 'watch':
      return bytesOf(request.keys);
    case 'text':
      return REQUEST_OVERHEAD_BYTES;
  }
}

function bytesOf(args: readonly string[]): number {
  let bytes = REQUEST_OVERHEAD_BYTES + ARGUMENT_OVERHEAD_BYTES * args.length;
  for (let at = 0; at < args.length; at++) bytes += (args[at] as string).length;
  return bytes;
}
