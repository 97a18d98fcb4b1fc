/**
 * Keeps abandoned writes from running late. A client that gets no reply retries at another node and
 * continues, so its first attempt would overwrite newer values.
 *
 * Wherever a write has waited, it leaves the node as a proposal or as a forwarded request. Both ask the
 * `ClientWait` of its connection first. The write is dropped, and the connection closed, if:
 *
 * - the client has timed out, or this node has told it to reconnect;
 * - the write was delayed, and the client has closed its side;
 * - the node was paused while the write waited.
 *
 * The last two do not apply to the proposals of a node that has been the leader all along, because nothing
 * was committed without it: see `Interruptions.mayHaveOldWrites`. That class also detects the delays.
 * `routing/deadlines.ts` covers the way from one node to the next.
 *
 * A client has *timed out* if it closes the connection after `DELAY_MS` or more without a reply. A write was
 * *delayed* if it has waited through a change of leader, or for `DELAY_MS` at a proxy or for a locked slot. A
 * *pause* counts if it has lasted `PAUSE_MS`, or if the leader changed meanwhile. Losing contact with the
 * leader for an election timeout counts as a change of leader, even if the same one returns.
 *
 * After a pause or a slow request, a leader accepts and reads the connections that have waited before it
 * commits anything. So it cannot acknowledge a retry before the first attempt has run: see
 * `sockets/listen-backlog.ts`.
 *
 * A client that has turned replies off, or that closes its side directly after its only input, never retries,
 * so only pauses drop its writes. A loader may also close its side after its last input, and keep reading.
 * Until the node sends a reply, it cannot tell that from a close of the whole connection.
 *
 * The guarantee and its exceptions are in docs/reference/consistency.md.
 */
import { DELAY_MS, type Interruptions, PAUSE_MS } from './interruptions.ts';

/**
 * A client that closes its side this soon after its only input never retries, like `echo … | nc -N`. A stall
 * hides that time, but one below `PAUSE_MS` is shorter than any supported timeout.
 */
const ONE_SHOT_MS = 100;

/** How a write leaves this node. */
export type WriteStep = 'propose' | 'forward';

/** What a write has waited for: earlier requests of its connection, or a locked slot or a shard. */
type Awaited = 'ownRequests' | 'others';

/** A gateway's client: see `links/link.ts`. */
interface Fence {
  readonly isFenced: boolean;
}

export class ClientWait {
  readonly #interruptions: Interruptions;
  readonly #close: () => void;
  readonly #link: Fence | null;
  /** Since when the client has been waiting for its next reply; `Infinity` if it expects none. */
  #since = Infinity;
  /** How often the client has started to wait. */
  #exchanges = 0;
  #lastInputAt = 0;
  /** The times before and after the TLS handshake, if a pause has delayed it. */
  #handshake: { readonly acceptedAt: number; readonly endedAt: number } | null = null;
  /** `reading`: like `gone`, but the client has closed only its own side, directly after its last input. */
  #state: 'open' | 'muted' | 'oneShot' | 'reading' | 'gone' = 'open';
  #isAbandoned = false;
  #isLibrary = false;

  /** `close` closes the connection. It is called for each dropped write. */
  constructor(interruptions: Interruptions, close: () => void, link: Fence | null = null) {
    this.#link = link;
    this.#interruptions = interruptions;
    this.#close = close;
  }

  /**
   * Call for a new connection; `acceptedAt` is null without TLS. A client's first input waits for the
   * handshake, and so arrives only after the node has drained its sockets.
   */
  onConnected(acceptedAt: number | null): void {
    const endedAt = this.#interruptions.update();
    if (acceptedAt !== null && acceptedAt <= this.#interruptions.pauseEndedAt)
      this.#handshake = { acceptedAt, endedAt };
  }

  /** Call when input arrives. Returns the time of the monotonic clock. */
  onInput(): number {
    const now = (this.#lastInputAt = this.#interruptions.update());
    if (this.#since !== Infinity) return now;
    const handshake = this.#exchanges++ === 0 ? this.#handshake : null;
    this.#since = handshake !== null && now - handshake.endedAt < DELAY_MS ? handshake.acceptedAt : now;
    return now;
  }

  /** Call when all input has its replies. A client that is still there may then write again. */
  onIdle(): void {
    this.#isAbandoned &&= this.#state !== 'open';
    this.#since = Infinity;
  }

  /** Call when some input has got its replies. That restarts the timeout of a client that is still there. */
  onProgress(): void {
    const now = this.#interruptions.update();
    if (this.#since !== Infinity && !this.#isLate('ownRequests')) this.#since = now;
  }

  /**
   * Call when the client has closed its side, or the connection has broken. One that expects no replies
   * cannot time out. `mayRead`: whether the replies to a pipeline can still reach it.
   */
  onEnd(expectsReplies: boolean = true, mayRead: boolean = false): void {
    if (this.#state === 'reading' && !mayRead) this.#state = 'gone';
    if (this.#state !== 'open') return;
    const now = this.#interruptions.update();
    const { isDraining, startedAt, endedAt } = this.#interruptions;
    // The earliest times at which the client may have closed, and may have started to wait.
    const closedAt = isDraining ? startedAt : now;
    const sentAt = this.#since <= endedAt ? Math.min(startedAt, this.#since) : this.#since;
    const mayRetry = this.#isLibrary || now - sentAt >= PAUSE_MS;
    // Includes the time that this node has taken to parse the last input.
    const silentMs = closedAt - this.#lastInputAt;
    if (!expectsReplies) this.#state = 'muted';
    else if (!mayRetry && this.#exchanges === 1 && silentMs < ONE_SHOT_MS) this.#state = 'oneShot';
    else if (!mayRetry && mayRead && silentMs < DELAY_MS) this.#state = 'reading';
    else if (closedAt - this.#since >= DELAY_MS) this.abandon();
    else this.#state = 'gone';
  }

  /**
   * Call when the client names its library, which may be after its end. A library that reconnects sends its
   * handshake and its queued writes as one input, so it looks like `nc` if a load balancer then closes it.
   */
  onLibrary(): void {
    this.#isLibrary = true;
    if (this.#state === 'oneShot' || this.#state === 'reading') this.#state = 'gone';
  }

  /** Drops all further writes. */
  abandon(): void {
    this.#state = 'gone';
    this.#isAbandoned ||= !this.#interruptions.isOnlyNode();
  }

  /** Call after a wait in which other nodes or shards could commit. Abandons the writes if they are late. */
  check(awaited: Awaited = 'others'): void {
    if (this.#isLate(awaited)) this.#isAbandoned ||= !this.#interruptions.isOnlyNode();
  }

  /** Whether a write must not take this step now. If so, no later write of the connection may either. */
  isAbandoned(step: WriteStep): boolean {
    if (step === 'forward' || this.#since <= this.#interruptions.leaderChangeEndedAt)
      this.check('ownRequests');
    return this.#isAbandoned || this.#link?.isFenced === true;
  }

  onWriteDropped(): void {
    this.#interruptions.droppedWrites++;
    this.#close();
  }

  #isLate(awaited: Awaited): boolean {
    const interruptions = this.#interruptions;
    const since = this.#since;
    if (since === Infinity) return false;
    if (since <= interruptions.pauseEndedAt) return true;
    // A slow pipeline keeps its own writes waiting, and stalls every node that applies it.
    if (this.#state === 'reading' && awaited === 'ownRequests')
      return since <= interruptions.leaderChangeEndedAt;
    if (this.#state !== 'reading' && this.#state !== 'gone') return false;
    return interruptions.update() - since >= DELAY_MS || since <= interruptions.endedAt;
  }
}
