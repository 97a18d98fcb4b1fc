/**
 * The interfaces of a connection and of the client port for commands that this node handles locally, and
 * the types of such commands.
 */
import type { Call, CommandSpec, DataCommand } from '../../store/command.ts';
import type { TimeSource } from '../../store/commands/pure.ts';
import type { TransactionCommand } from '../../store/commands/transaction.ts';
import type { ReplyWriter } from '../../store/reply.ts';
import type { AclLog } from '../access/acl-log.ts';
import type { Copies } from '../backup/copies.ts';
import type { Ending } from '../engine/blocking/blocked-clients.ts';
import type { ClientMemory } from '../client-memory.ts';
import type { UnknownOutcome } from '../config/config.ts';
import type { Engine } from '../engine/engine.ts';
import type { SubscriberCounts } from '../pubsub/subscriber-counts.ts';
import type { Subscriber, Subscriptions } from '../pubsub/subscriptions.ts';
import type { Tracker, Tracking } from '../pubsub/tracking.ts';
import type { LockWaits } from '../locks/lock-waits.ts';
import type { Interruptions } from '../abandonment/interruptions.ts';
import type { RemoteClients } from '../routing/remote-clients.ts';
import type { Router } from '../routing/router.ts';
import type { Shards } from '../shards/shards.ts';
import type { Users } from '../access/users.ts';
import type { LimitLog } from '../activity/limit-log.ts';

/**
 * What a node appears to be. It is as the port says, but a gateway's client always sees a single Redis
 * server.
 */
export interface ServerView {
  readonly proxy: boolean;
  readonly isPrimary: boolean;
  readonly clusterEnabled: boolean;
}

/** One client connection. */
export interface ClientConnection extends Subscriber, ServerView {
  /** The selected database. */
  readonly database: number;
  /** Unique among the processes of all nodes: see `clients/client-ids.ts`. */
  readonly id: number;
  readonly port: PortContext;
  protocol: 2 | 3;
  /** The writer for the reply to the current request. */
  readonly reply: ReplyWriter;
  /** Set by CLIENT SETNAME and SETINFO; empty until then. */
  name: string;
  libraryName: string;
  libraryVersion: string;
  readonly authenticated: boolean;
  /** The user of the connection; `default` until the client has authenticated. */
  readonly userName: string;
  /** Whether reads run on this node even when it is not the leader. */
  readsHere: boolean;
  /** `host:port` of the client, and of this end. */
  readonly remoteAddress: string;
  readonly localAddress: string;
  /** The other end of the socket: the client, or its gateway. */
  readonly peerAddress: string;
  /** Whether the connection uses TLS. */
  readonly secure: boolean;
  /** Milliseconds of {@link PortContext.monotonic}. */
  readonly connectedAt: number;
  readonly activeAt: number;
  /** The command that runs or ran last, as COMMAND names it. */
  readonly lastCommand: string;
  /** Commands and bytes received, and bytes of replies and messages, since the client connected. */
  readonly commandCount: number;
  readonly receivedBytes: number;
  readonly replyBytes: number;
  /** Whether the command that runs now is part of a transaction, so that its reply can't come `later`. */
  readonly inTransaction: boolean;
  /** Commands queued since MULTI; -1 outside a transaction. */
  readonly queuedCommands: number;
  readonly watchedKeys: number;
  /** Bytes of received requests not yet submitted, and bytes of replies not yet taken by the network. */
  readonly inputBytes: number;
  readonly outputBytes: number;
  /** Bytes of the commands queued since MULTI. */
  readonly queuedBytes: number;
  /**
   * Set by CLIENT NO-EVICT and NO-TOUCH: the connection is not closed for its memory, and its reads do not
   * count as a use of their keys.
   */
  noEvict: boolean;
  noTouch: boolean;
  /** The state of client-side caching; `null` without CLIENT TRACKING. */
  tracker: Tracker | null;
  /** Whether no more requests are accepted from the client. */
  readonly closing: boolean;
  /** Whether the node has ended the connection, and keeps its socket only to discard further input. */
  readonly lingers: boolean;
  /** Whether the client is blocked, waiting for a key, for replicas, or for the end of a pause. */
  readonly blocked: boolean;
  /** Returns the error if there is no memory for `bytes` of further state, which `what` names. */
  stateRejection(bytes: number, what: string): string | null;
  /** Counts the strings of the last reply as this client's memory, because the store does not have them. */
  countAllocated(bytes: number): void;
  /** Ends the wait for a key or for replicas. Returns false if there is none. */
  unblock(ending: Ending): boolean;
  readonly keyWait: { whenEnded(): Promise<boolean> | null };
  /**
   * Logs the client in. Returns whether user and password are correct. `command`: the name of the calling
   * command.
   */
  authenticate(user: string, password: string, command: string): boolean;
  /**
   * Submits a write that needs no key to the leader, whichever node that is. The write's reply becomes the
   * reply to the current request. Later requests wait until this node, too, has applied the write.
   */
  submit(command: DataCommand, args: readonly string[]): void;
  /** Resets the connection to its initial state. Replies that were already written are kept. */
  reset(): void;
  /**
   * Attaches further writes to an exactly-once session: the next write gets this sequence number, and each
   * later one the following number. See `exactly-once.ts` in the store.
   */
  resume(session: number, sequence: number): void;
  /**
   * Opens one of the replies to SUBSCRIBE and similar commands, which is a push in RESP3. The caller must
   * write `length` elements to the returned writer. Pushes are sent even if replies are muted.
   */
  openPush(length: number): ReplyWriter;
  /**
   * Chooses which replies are not sent: none, all, or the reply to the next request. Takes effect with the
   * reply to the request that asks for this.
   */
  muteReplies(which: 'none' | 'all' | 'next'): void;
  /** Makes the connection a gateway's link. Returns the error if that is not possible. */
  becomeLink(version: string, gatewayId: string): string | null;
  /** Defers the reply. No other request of this connection runs in between. */
  later(reply: Promise<(reply: ReplyWriter) => void>): void;
  /** Sends raw bytes while a reply is deferred with `later`. Resolves when the socket has accepted them. */
  send(bytes: Uint8Array): Promise<void>;
  /** Logs the message, and closes the connection immediately. */
  abort(message: string): void;
  /** Closes the connection immediately, even with pending requests. */
  destroy(): void;
  /** Accepts no more requests, and closes the connection once the replies so far are sent. */
  quit(): void;
  /**
   * Replies once enough nodes hold all of this connection's writes on disk, or after the timeout. No other
   * request of this connection runs in between.
   */
  waitForReplicas(request: ReplicaRequest, reply: ReplyWriter): void;
}

/** The arguments of WAIT or WAITAOF. */
export interface ReplicaRequest {
  /** How many nodes besides the leader must have the writes, and whether this node must. */
  readonly count: number;
  readonly needsLocal: boolean;
  /** 0: no limit. */
  readonly timeoutMs: number;
  readonly writeReply: (reply: ReplyWriter, have: number, isLocal: boolean) => void;
}

/** The client port and the node behind it. */
export interface PortContext {
  readonly engine: Engine;
  readonly router: Router;
  readonly interruptions: Interruptions;
  /** Whether a follower forwards requests to the leader; otherwise clients are redirected. */
  readonly proxy: boolean;
  /** Whether the node tells clients that it accepts writes. The leader always does. */
  readonly isPrimary: boolean;
  readonly shards: Shards | null;
  /** Returns the source of snapshots for SYNC; `null` if there is none. */
  readonly copies: () => Copies | null;
  readonly commands: CommandTable;
  readonly users: Users;
  readonly limits: LimitLog;
  /** The requests that this node has denied. */
  readonly aclLog: AclLog;
  /** The subscribers of this node. */
  readonly subscriptions: Subscriptions;
  /** The numbers of subscribers, including those of other nodes. */
  readonly subscriberCounts: SubscriberCounts;
  /** The clients that wait for a lock, including those of the HTTP port. */
  readonly lockWaits: LockWaits;
  /** Client-side caching on this node. */
  readonly tracking: Tracking;
  readonly connections: ReadonlyMap<number, ClientConnection>;
  readonly remoteClients: RemoteClients | null;
  readonly totals: { read(): ClientTotals };
  /** The memory that clients make this node hold. */
  readonly memory: ClientMemory;
  readonly statistics: PortStatistics;
  readonly settings: PortSettings;
  /**
   * Pauses the requests of all connections, or only writes, for `ms`, starting with the next request. If a
   * pause is already active, the later end time applies, and `all` wins over `writes`.
   */
  pause(what: 'all' | 'writes', ms: number): void;
  unpause(): void;
  /** Ends the subscriptions of a connection that closes. Very many take several turns. */
  endSubscriptions(connection: Subscriber): void;
  /** Stops the node gracefully, as SIGTERM does. */
  shutDown(): void;
  /** Monotonic time in milliseconds. */
  monotonic(): number;
}

export interface PortSettings {
  readonly host: string;
  /** The bound port, even if 0 was asked for. */
  readonly port: number;
  /** Whether connections begin with reads on this node, see {@link ClientConnection.readsHere}. */
  readonly followerReads: boolean;
  /** How a client learns that a write's outcome is unknown: by `-UNKNOWN`, or by a disconnect. */
  readonly unknownOutcome: UnknownOutcome;
  /** Whether a proxy keeps the order of a connection's requests only within each slot. */
  readonly relaxedOrder: boolean;
  /** Whether applications may see that the node is part of a cluster. */
  readonly clusterEnabled: boolean;
  /** See `FileMonitor.usersProblem`. */
  readonly fileUsersProblem: () => string | null;
  readonly markUsersSaved: () => void;
  readonly maxClients: number;
  readonly maxRequestBytes: number;
}

export interface ClientTotals {
  /** Numbers of clients that are blocked, have subscriptions, and watch keys. */
  readonly blocked: number;
  readonly subscribers: number;
  readonly watchers: number;
  readonly watchedKeys: number;
  /** Bytes of all requests that have not run and of all unsent replies. */
  readonly bytes: number;
  /** Bytes of the largest input and output buffers. */
  readonly inputMax: number;
  readonly outputMax: number;
}

/** Counters since the process started. */
export interface PortStatistics {
  /** Milliseconds of {@link PortContext.monotonic}. */
  readonly startedAt: number;
  connections: number;
  rejectedConnections: number;
  commands: number;
  inputBytes: number;
  outputBytes: number;
  /** Keys that have expired on this node, or were evicted. */
  expiredKeys: number;
  evictedKeys: number;
  /** Rates of the last full second. */
  commandsPerSecond: number;
  inputBytesPerSecond: number;
  outputBytesPerSecond: number;
  /** Memory in use at the start, and the most seen by a check every second; in bytes. */
  readonly startMemory: number;
  peakMemory: number;
}

/** By name, in lower and in upper case. */
export type CommandTable = ReadonlyMap<string, Command>;

/** Runs only on this node, as soon as all earlier requests of its connection have their replies. */
export interface LocalCommand extends CommandSpec {
  readonly kind: 'local';
  readonly subcommands?: readonly (LocalCommand | DataCommand)[];
  /**
   * - `cluster`: the command follows all writes that were acknowledged on any node.
   * - `node`: it follows only the requests of its connection. See `clients/consistency.ts`.
   */
  readonly consistency: 'cluster' | 'node';
  /** Picks the calls of a `cluster` command that count as `node`. */
  readonly isNodeOnly?: (args: readonly string[]) => boolean;
  /** Whether a `cluster` command waits for an election, because stale state would have a lasting effect. */
  readonly awaitsLeader?: true;
  /** Like `awaitsLeader`. A proxy also waits for the pub/sub messages that other shards have acknowledged. */
  readonly awaitsMessages?: true;
  /** Ends subscriptions, so their messages must have arrived. Otherwise the subscriber is disconnected. */
  readonly unsubscribes?: true;
  /** May run before the node has caught up, because it needs no users or data: see `clients/early.ts`. */
  readonly early?: true;
  /** Stops a node, moves leadership or interrupts clients. A gateway does not repeat it at another node. */
  readonly actsOnNode?: true;
  /** Not allowed in a transaction: it changes users or which replies are sent, or its reply is deferred. */
  readonly alone?: true | ((args: readonly string[]) => boolean);
  /** For a write that this node checks before it is logged: returns what is proposed, or the error. */
  readonly proposal?: (users: Users, args: readonly string[]) => Call | string;
  /**
   * Fetches from other nodes what `run` needs, and resolves to the bytes that this may add to the reply.
   * Never rejects. Returns null if there is nothing to fetch.
   */
  readonly prefetch?: (port: PortContext, args: readonly string[]) => Promise<number> | null;
  readonly run: (connection: ClientConnection, args: readonly string[], reply: ReplyWriter) => void;
}

/**
 * A command whose reply depends only on its arguments and the clock. It can run on any node, at any point
 * between other requests, and in a transaction, where it counts as a read of no keys.
 */
export interface PureCommand extends CommandSpec {
  readonly kind: 'pure';
  readonly writeReply: (args: readonly string[], clock: TimeSource, reply: ReplyWriter) => void;
  /** The command as a call of a transaction. */
  readonly call: DataCommand;
}

export type Command = DataCommand | LocalCommand | PureCommand | TransactionCommand;
