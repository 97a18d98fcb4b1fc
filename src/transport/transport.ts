/**
 * Connections between nodes over HTTP: fastify answers requests, undici makes them.
 *
 * A node that wants to hear from a peer opens a long `GET` to it, and the peer writes frames into the answer
 * for as long as the connection lives. (The other way round, an endless request body, would run into request
 * timeouts and body limits.) There are two such streams each way, so that a large append can't delay a
 * heartbeat:
 *
 * ```
 *            GET /raft/v1/main/stream/control                  over which B tells A:
 *     A ──────────────────────────────────────▶ B     votes, heartbeats, read rounds, replies
 *            GET /raft/v1/main/stream/bulk
 *     A ──────────────────────────────────────▶ B     appends, offers of snapshots
 *            GET /raft/v1/main/snapshot/42-0a1b2c3d?offset=0
 *     A ──────────────────────────────────────▶ B     a snapshot file in chunks
 *            POST /raft/v1/main/forward                        questions outside of Raft (`ask`)
 *     A ──────────────────────────────────────▶ B
 *
 *     and the same from B to A
 * ```
 *
 * - **Sending never waits.** A frame goes into the queue of its stream, or is dropped and the peer reported
 *   unreachable, when the queue is full or there is no stream. Raft sends again what matters.
 * - **One write per stream and turn.** Frames sent within one callback of the event loop leave together.
 * - **A quiet stream still beats**: a link heartbeat in every interval without frames, so that the receiver
 *   can treat silence as a dead connection and dial again.
 * - **Down is more than unreachable.** When all streams with a peer are closed and its machine refuses a new
 *   connection, its process is gone. That is reported once, within tens of milliseconds, so that followers of
 *   a crashed leader needn't wait for their election timeout. A timeout or an unknown name proves nothing of
 *   the kind.
 *
 * **Admission.** Three kinds of nodes are refused, whichever side dialled: nodes of another cluster, removed
 * nodes, and nodes whose data directory is not the one in the configuration. A node that the configuration
 * does not name, but that shows the secret and the cluster's id, is a *guest*: it joined after the newest
 * configuration that this node has. Guests are heard because a joining node, or one that was away while all
 * others were replaced, knows no other node to learn from. Only the secret protects from false guests: the
 * cluster's id is no secret, and without a secret the port is only for networks of trusted machines. A guest
 * without a stream is forgotten after a minute. Over TLS a caller also needs the certificate of a node, for
 * the host at which it is dialled.
 *
 * The modules: `codec` (frames), `identity` (headers and refusals), `outgoing` and `incoming` (the two ends
 * of a stream), `snapshot` (files in chunks), `ask` (questions), `peer` (all streams with one node) and this
 * one (all peers, the routes).
 */
import { Readable } from 'node:stream';
import type {
  FastifyBaseLogger,
  FastifyInstance,
  FastifyReply,
  FastifyRequest,
  RawReplyDefaultExpression,
  RawRequestDefaultExpression,
  RawServerDefault,
} from 'fastify';
import type { Logger } from 'pino';
import { NOBODY, type Standing, standingOf } from '../raft/configuration.ts';
import type { Configuration, GroupId, Member, Message, NodeId, SnapshotMeta } from '../raft/types.ts';
import { AskError } from './ask.ts';
import { mayBeNodeAt } from './certificate.ts';
import {
  type Caller,
  type Cause,
  type ClientAddress,
  type Guard,
  Identity,
  isPassing,
  type PeerFacts,
  REFUSALS,
  type Refusal,
  urlIn,
} from './identity.ts';
import { LANES, type Lane, Peer } from './peer.ts';
import {
  type SnapshotSink,
  type SnapshotSource,
  SnapshotError,
  encodeSnapshot,
  fetchSnapshot,
  parseSnapshotName,
  snapshotName,
} from './snapshot.ts';

/** A stream that is silent for this many link heartbeats counts as dead. */
const SILENT_BEATS_MAX = 4;
/**
 * The same refusal is logged at most once in this many milliseconds: a refused node asks again every second.
 */
const REFUSAL_LOG_MS = 60_000;
/** As many guests as a configuration can have members. Further ones are refused. */
const GUESTS_MAX = 18;
/** A guest without a stream for this many link heartbeats, a minute, is forgotten. */
const GUEST_BEATS_MAX = 120;
/**
 * How long messages of a removed member are still accepted, on the streams that are open. A removed leader
 * announces its removal and then hands over at once. If the announcement closed the streams, the hand-over
 * would be lost, and the others would have to wait for an election timeout.
 */
const FAREWELL_MS = 500;

export interface TransportOptions {
  readonly self: { readonly id: NodeId; readonly group: GroupId; readonly incarnation: string };
  /** `null` while this node is not yet part of a cluster. Peers are told so. */
  readonly clusterId: () => string | null;
  readonly guard: Guard;
  /**
   * URL at which peers reach this node. Called for every request, as is `clientAddress`: ports may be bound
   * late.
   */
  readonly url: () => string;
  /** Address at which clients reach this node. Sent to the peers. */
  readonly clientAddress: () => ClientAddress;
  /** The newest format of log entries that this release reads. Sent to the peers. */
  readonly logFormat: number;
  /** Settings that must be the same on every node. Sent to the peers. */
  readonly settings: string;
  /** Other URLs of members, given by the operator when this node was started. */
  readonly urls: ReadonlyMap<NodeId, string>;
  /** See {@link PeerFacts}. */
  readonly heapBytes?: number;
  /** Interval of the link heartbeats in milliseconds; four without a sign make a dead stream. About 500. */
  readonly heartbeatMs: number;
  readonly logger: Logger;
  readonly snapshots: SnapshotSource;
  /** Returns this node's condition, which link heartbeats carry to the peers. */
  readonly condition: () => Uint8Array;
  /** The condition of a peer arrived. */
  readonly onCondition: (from: NodeId, condition: Uint8Array) => void;
  /**
   * A message came in. Never called from inside a method of the transport. What it throws ends the process.
   */
  readonly onMessage: (from: NodeId, message: Message) => void;
  /** The peer's process is gone. Once per outage. */
  readonly onPeerDown: (peer: NodeId) => void;
  /**
   * Messages to the peer were dropped, or lost with a stream. At most once per turn, never from inside
   * `send`.
   */
  readonly onUnreachable: (peer: NodeId) => void;
  /** Facts that the peer states about itself. Called when they are first heard, and at every change. */
  readonly onPeerFacts: (peer: NodeId, facts: PeerFacts) => void;
  /** The peer says that this node was removed from the cluster, or (`false`) treats this node as a member. */
  readonly onRemoved: (peer: NodeId, removed: boolean) => void;
  /**
   * Whether this node alone decides on the membership, so that it knows all members and accepts no guests.
   */
  readonly knowsAll: () => boolean;
  /**
   * A refused node, of another cluster or unknown to this one, treats this node as a member. Called at every
   * request.
   */
  readonly onRival: (caller: Member) => void;
}

/** A fastify server, whatever logger it was given. */
type Server<Log extends FastifyBaseLogger> = FastifyInstance<
  RawServerDefault,
  RawRequestDefaultExpression,
  RawReplyDefaultExpression,
  Log
>;
type Request = Pick<FastifyRequest, 'headers' | 'params' | 'query' | 'socket'>;
type Reply = Pick<FastifyReply, 'raw' | 'hijack' | 'code' | 'headers' | 'send'>;

interface Guest {
  readonly member: Member;
  /** Link heartbeats in a row without a stream to the guest. */
  missed: number;
}

/** The connections of one node, in one group, with all its peers. */
export class Transport {
  readonly #options: TransportOptions;
  readonly #identity: Identity;
  readonly #silenceMsMax: number;
  readonly #peers = new Map<NodeId, Peer>();
  /** Present and former members, as far as this node knows them. */
  #known: Configuration = NOBODY;
  /** This node has not reached its own addition in the log: its list of members may be long out of date. */
  #newcomer = false;
  /** Members of this cluster that this node has not heard of yet. */
  readonly #guests = new Map<NodeId, Guest>();
  /** Removed members whose last messages are still accepted. */
  readonly #leaving = new Set<Peer>();
  readonly #refusalLogged = new Map<Refusal, number>();
  readonly #beat: NodeJS.Timeout;
  #turnPlanned = false;
  readonly #unreachable = new Set<NodeId>();
  #closed = false;

  constructor(options: TransportOptions) {
    this.#options = options;
    this.#identity = new Identity(options);
    this.#silenceMsMax = SILENT_BEATS_MAX * options.heartbeatMs;
    this.#beat = setInterval(() => {
      const now = performance.now();
      for (const peer of this.#peers.values()) peer.beat(now);
      this.#forgetGuests();
    }, options.heartbeatMs);
    this.#beat.unref();
  }

  /**
   * Adds the routes of this group to a fastify server; several groups can share one. Call {@link setPeers}
   * before the server listens, or members are refused as unknown. Streams end when the server begins to
   * close, which would otherwise wait for them.
   */
  routes<Log extends FastifyBaseLogger>(app: Server<Log>): void {
    const path = `/raft/v1/${this.#options.self.group}`;
    const options = { exposeHeadRoute: false, logLevel: 'warn' } as const;
    app.get(`${path}/stream/:lane`, options, (request, reply) => {
      this.#serveStream(request, reply);
      return reply;
    });
    app.get(`${path}/snapshot/:name`, options, async (request, reply) => {
      await this.#serveSnapshot(request, reply);
      return reply;
    });
    app.addHook('preClose', () => this.close());
  }

  /**
   * Adds a route for questions that members {@link ask}. `answer` makes the body of the answer from the body
   * of the question. When `answer` rejects, the asker can't know how much was done.
   */
  serve<Log extends FastifyBaseLogger>(
    app: Server<Log>,
    name: string,
    bodyBytesMax: number,
    answer: (body: Buffer) => Promise<Uint8Array>,
  ): void {
    const path = `/raft/v1/${this.#options.self.group}/${name}`;
    void app.register((scope, _options, done) => {
      scope.removeAllContentTypeParsers();
      scope.addContentTypeParser(
        'application/octet-stream',
        { parseAs: 'buffer', bodyLimit: bodyBytesMax },
        (_request, body, parsed) => parsed(null, body),
      );
      // Strangers are refused before their body is read.
      const onRequest = (request: Request, reply: Reply, next: () => void): void => {
        if (this.#admit(request, reply) !== null) next();
      };
      scope.post(path, { logLevel: 'warn', bodyLimit: bodyBytesMax, onRequest }, async (request, reply) => {
        const bytes = await answer(request.body as Buffer);
        reply
          .headers({ ...this.#identity.responseHeaders(), 'content-type': 'application/octet-stream' })
          .send(Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length));
        return reply;
      });
      done();
    });
  }

  /**
   * Asks a member over the route of that name. Rejects with an {@link AskError}. `aside`: on a second
   * connection, so that no request of a client waits behind this question.
   */
  async ask(to: NodeId, name: string, body: Uint8Array, signal: AbortSignal, way?: 'aside'): Promise<Buffer> {
    const peer = this.#peers.get(to);
    if (peer === undefined) throw new AskError(`${to} is not a member`, false);
    return peer.ask(`/raft/v1/${this.#options.self.group}/${name}`, body, signal, way);
  }

  /**
   * Sets the members, with or without this node, and the ids of former members. Opens streams to new members,
   * and closes those to removed ones shortly after. `newcomer`: this node still reads entries from before it
   * was added. A member's own word about its URL and data directory counts then, because the member may have
   * moved since, or been made a new cluster.
   */
  setPeers(members: readonly Member[], removed: readonly NodeId[], newcomer: boolean = false): void {
    if (this.#closed) return;
    this.#known = { voters: members, outgoing: [], learners: [], removed };
    this.#newcomer = newcomer;
    for (const { member } of this.#guests.values()) {
      if (this.#standing(member) !== 'stranger') this.#guests.delete(member.id);
    }
    this.#connect();
  }

  /** Keeps one peer for every member and guest, and no others. */
  #connect(): void {
    const wanted = new Map(
      [...this.#known.voters, ...Array.from(this.#guests.values(), ({ member }) => member)].map((member) => [
        member.id,
        member,
      ]),
    );
    wanted.delete(this.#options.self.id);
    for (const [id, peer] of this.#peers) {
      const member = wanted.get(id);
      if (member?.url === peer.member.url && member.incarnation === peer.member.incarnation) continue;
      this.#peers.delete(id);
      if (member === undefined) this.#takeLeave(peer);
      else void peer.close();
    }
    for (const [id, member] of wanted) {
      if (!this.#peers.has(id)) this.#peers.set(id, this.#newPeer(member));
    }
  }

  #takeLeave(peer: Peer): void {
    this.#leaving.add(peer);
    setTimeout(() => {
      this.#leaving.delete(peer);
      void peer.close();
    }, FAREWELL_MS).unref();
  }

  /** Queues a message for a peer. The message may get lost; see {@link TransportOptions.onUnreachable}. */
  send(to: NodeId, message: Message): void {
    if (this.#closed) return;
    const peer = this.#peers.get(to);
    if (peer === undefined || !peer.send(message)) this.#reportUnreachable(to);
    else if (!this.#turnPlanned) {
      // Not setImmediate: 1.4 µs instead of 77 ns, and the frames would wait for all other sockets of this
      // turn.
      this.#turnPlanned = true;
      process.nextTick(this.#endTurn);
    }
  }

  /**
   * Hands the frames of this turn to the sockets now. Otherwise that happens when the running callback ends.
   */
  flush(): void {
    for (const peer of this.#peers.values()) peer.flush();
  }

  /**
   * Whether a message sent to the peer now is on its way: the peer has both its streams open on this node.
   */
  connected(peer: NodeId): boolean {
    return this.#peers.get(peer)?.connected === true;
  }

  /** Why no messages arrive from the peer; `null` while both streams from the peer are open. */
  problem(peer: NodeId): string | null {
    return this.#peers.get(peer)?.problem ?? null;
  }

  /** The same in one word. */
  cause(peer: NodeId): Cause | null {
    return this.#peers.get(peer)?.cause ?? null;
  }

  /** URL at which the peer is dialled now; `null` if there is no such peer. */
  urlOf(peer: NodeId): string | null {
    return this.#peers.get(peer)?.url ?? null;
  }

  /**
   * Fetches a snapshot file from a peer into `sink`, from `sink.offset` on, over as many connections as
   * needed. Rejects with a {@link SnapshotError} if the peer lacks the file or refuses this node, with the
   * error of the sink or the signal, or after eight attempts in a row that brought no byte. The sink must
   * check the checksum of the whole file.
   */
  async fetchSnapshot(
    from: NodeId,
    snapshot: SnapshotMeta,
    sink: SnapshotSink,
    signal: AbortSignal,
  ): Promise<void> {
    const peer = this.#peers.get(from);
    if (peer === undefined) throw new SnapshotError(`no snapshot from ${from}: it is not a member`);
    await fetchSnapshot({
      url: peer.url,
      path: `/raft/v1/${this.#options.self.group}/snapshot/${snapshotName(snapshot)}`,
      headers: () => peer.requestHeaders(),
      silenceMsMax: this.#silenceMsMax,
      check: (status, headers) => peer.checkAnswer(status, headers),
      snapshot,
      sink,
      signal,
    });
  }

  /** Closes all streams and transfers, in both directions. No callback follows. */
  async close(): Promise<void> {
    this.#closed = true;
    clearInterval(this.#beat);
    const peers = [...this.#peers.values(), ...this.#leaving];
    this.#peers.clear();
    this.#leaving.clear();
    await Promise.all(peers.map((peer) => peer.close()));
  }

  #newPeer(member: Member): Peer {
    const { self, urls, logger, condition, onCondition, onMessage, onPeerDown, onPeerFacts, onRemoved } =
      this.#options;
    return new Peer(member, {
      self,
      urls: [...new Set([urls.get(member.id) ?? member.url, member.url])],
      identity: this.#identity,
      silenceMsMax: this.#silenceMsMax,
      logger,
      condition,
      onCondition,
      onMessage,
      onDown: onPeerDown,
      onLost: (peer) => this.#reportUnreachable(peer),
      onFacts: onPeerFacts,
      onRemoved,
    });
  }

  readonly #endTurn = (): void => {
    this.#turnPlanned = false;
    this.flush();
  };

  /**
   * Reports in the next round of the event loop: a receiver that answers with another send must not starve
   * the loop.
   */
  #reportUnreachable(peer: NodeId): void {
    if (this.#unreachable.size === 0) setImmediate(this.#endOutage);
    this.#unreachable.add(peer);
  }

  readonly #endOutage = (): void => {
    const peers = [...this.#unreachable];
    this.#unreachable.clear();
    if (this.#closed) return;
    for (const peer of peers) this.#options.onUnreachable(peer);
  };

  // --- Serving peers ---------------------------------------------------------------------------------------

  #serveStream(request: Request, reply: Reply): void {
    const lane = laneNamed(parameter(request.params, 'lane'));
    const peer = this.#admit(request, reply);
    if (peer === null) return;
    if (lane === null) {
      reply.code(404).send({ error: `no such lane; there are ${LANES.join(' and ')}` });
      return;
    }
    reply.hijack();
    peer.accept(lane, urlIn(request.headers), reply.raw);
  }

  async #serveSnapshot(request: Request, reply: Reply): Promise<void> {
    const peer = this.#admit(request, reply);
    if (peer === null) return;
    const snapshot = parseSnapshotName(parameter(request.params, 'name'));
    const offset = Number(parameter(request.query, 'offset'));
    if (snapshot === null || !Number.isSafeInteger(offset) || offset < 0) {
      reply.code(400).send({ error: 'expected snapshot/<index>-<checksum as 8 hex digits>?offset=<bytes>' });
      return;
    }
    const pieces = await this.#options.snapshots.open(snapshot.index, snapshot.checksum, offset);
    if (pieces === null) {
      this.#refuse(reply, 'snapshot', request);
      return;
    }
    const body = Readable.from(encodeSnapshot(pieces, offset), { objectMode: false });
    peer.startTransfer(reply.raw);
    reply
      .headers({ ...this.#identity.responseHeaders(), 'content-type': 'application/octet-stream' })
      .send(body);
  }

  /** Returns the peer that asks, or `null` after refusing the request. */
  #admit(request: Request, reply: Reply): Peer | null {
    const caller = this.#identity.checkRequest(request.headers);
    const peer = typeof caller === 'string' ? caller : this.#peerOf(caller, request);
    if (typeof peer !== 'string') return peer;
    this.#refuse(reply, peer, request);
    const rival = peer === 'cluster' || peer === 'unknown' ? this.#identity.rivalOf(request.headers) : null;
    if (rival !== null) this.#options.onRival(rival);
    return null;
  }

  #peerOf(caller: Caller, { socket }: Request): Peer | Refusal {
    if (this.#closed) return 'closing';
    const standing = this.#standing(caller);
    if (standing === 'impostor' || standing === 'removed') return standing;
    if (!mayBeNodeAt(socket, standing === 'member' ? this.#urlsOf(caller.id) : [caller.url]))
      return 'certificate';
    if (standing === 'stranger' && (this.#options.knowsAll() || !this.#welcome(caller))) return 'unknown';
    const peer = this.#peers.get(caller.id);
    if (peer?.hasTwin(caller.url) === true) return 'twin';
    peer?.noteFacts(caller.facts);
    return peer ?? 'unknown';
  }

  /** URLs of a member by the configuration and the operator, not by its own word. */
  #urlsOf(id: NodeId): string[] {
    return [this.#peers.get(id)?.member.url, this.#options.urls.get(id)].filter((url) => url !== undefined);
  }

  /**
   * Standing in the configuration. A newcomer's configuration may be old: a member counts as one only at its
   * known URL, and every other node that was not removed counts as a stranger.
   */
  #standing({ id, url, incarnation }: Pick<Member, 'id' | 'url' | 'incarnation'>): Standing {
    const standing = standingOf(this.#known, id, incarnation);
    if (!this.#newcomer || standing === 'removed') return standing;
    const asKnown = this.#known.voters.some((member) => member.id === id && member.url === url);
    return standing === 'member' && asKnown ? 'member' : 'stranger';
  }

  /**
   * Accepts a member that this node has not heard of yet as a guest. Returns `false` if the caller can't be
   * one, or if there are too many.
   */
  #welcome({ id, url, incarnation }: Caller): boolean {
    const guest = this.#guests.get(id)?.member;
    if (id === this.#options.self.id || (guest !== undefined && guest.incarnation !== incarnation))
      return false;
    if (guest?.url === url) return true;
    if (!URL.canParse(url) || (guest === undefined && this.#guests.size >= GUESTS_MAX)) return false;
    this.#guests.set(id, { member: { id, url, incarnation }, missed: 0 });
    this.#options.logger.info({ peer: id, url }, `${id} is a member that this node has not heard of yet`);
    this.#connect();
    return true;
  }

  #forgetGuests(): void {
    const held = this.#guests.size;
    for (const [id, guest] of this.#guests) {
      guest.missed = this.connected(id) ? 0 : guest.missed + 1;
      if (guest.missed > GUEST_BEATS_MAX) this.#guests.delete(id);
    }
    if (this.#guests.size < held) this.#connect();
  }

  #refuse(reply: Reply, refusal: Refusal, request: Request): void {
    const { status, text } = REFUSALS[refusal];
    reply.code(status).headers(this.#identity.refusalHeaders(refusal)).send({ error: text });
    const now = performance.now();
    if (now - (this.#refusalLogged.get(refusal) ?? -Infinity) < REFUSAL_LOG_MS) return;
    this.#refusalLogged.set(refusal, now);
    const from = String(request.headers['x-kvorum-node'] ?? 'an unnamed node').slice(0, 64);
    const level = isPassing(refusal) ? 'info' : 'warn';
    this.#options.logger[level]({ status }, `turned ${from} away: ${text}`);
  }
}

function laneNamed(name: string): Lane | null {
  return LANES.find((lane) => lane === name) ?? null;
}

/** A parameter of the path or the query; '' when it is missing or given twice. */
function parameter(values: unknown, name: string): string {
  const value: unknown = (values as Record<string, unknown>)[name];
  return typeof value === 'string' ? value : '';
}
