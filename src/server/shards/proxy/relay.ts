/** Acts as the client for a batch of requests sent to one shard, and tracks which of them were not run. */
import type { Watch } from '../../../store/command.ts';
import type { ReplyWriter } from '../../../store/reply.ts';
import type { Activity } from '../../activity/activity.ts';
import { type Client, isWrite, NODE_CLIENT, type Request, replyUnknown } from '../../engine/request.ts';
import { ClientDelegate, type ClientWrapper } from '../../engine/client-delegate.ts';
import type { ReplyLimit } from '../../reply-limit.ts';
import type { ToLeader } from '../../routing/router.ts';
import type { BufferedReply } from './buffered-reply.ts';

export interface Relayed {
  /** Number of requests whose replies the client has received. */
  readonly replied: number;
  /** Number of requests at the end of the batch that were not run and can be retried. */
  readonly left: number;
  /** Whether they were left because of backpressure, so that the client has to take them back. */
  readonly isTakenBack: boolean;
}

/** Replaces a deferred read. */
const NO_REQUEST: Request = { kind: 'text', client: NODE_CLIENT, write() {} };

export class Relay extends ClientDelegate implements ClientWrapper {
  readonly order = { isCut: false };
  /** A request of another shard is retried like any other that was not run. */
  readonly elsewhere = undefined;
  /** A client that blocks waits under its own name. */
  readonly lost = undefined;
  readonly #buffer: BufferedReply | null;
  readonly #target: ToLeader;
  readonly #activity: Pick<Activity, 'passedOn'>;
  readonly #done = Promise.withResolvers<Relayed>();
  #notRun: Request[] = [];
  #pending = 0;
  #settled = 0;
  #isTakenBack = false;
  /** The first request after the last write. Reads from there on may be deferred. */
  #firstAfterWrites: Request | null = null;
  #isPastWrites = false;

  /** If `buffer` is not null, replies are written to it instead of to the client. */
  constructor(
    client: Client,
    buffer: BufferedReply | null,
    target: ToLeader,
    activity: Pick<Activity, 'passedOn'>,
  ) {
    super(client);
    this.#buffer = buffer;
    this.#target = target;
    this.#activity = activity;
  }

  run(requests: readonly Request[]): Promise<Relayed> {
    this.#pending = requests.length;
    for (const request of requests) {
      const wrapped = this.#wrap(request);
      if (isWrite(request) || isBlocking(request)) this.#firstAfterWrites = null;
      else this.#firstAfterWrites ??= wrapped;
      this.#target.submit(wrapped);
    }
    return this.#done.promise;
  }

  #wrap(request: Request): Request {
    if (request.kind !== 'command' || request.waits === undefined) return { ...request, client: this };
    const { waits } = request;
    const end = (): false => (this.#count(1), false);
    return {
      ...request,
      client: this,
      // `settled` is not called for a blocking request that is cancelled or starts to wait, so count it here.
      waits: {
        again: waits.again,
        starts: () => waits.starts() || end(),
        nothingYet: (wait, seen) => void (waits.nothingYet(wait, seen), end()),
      },
    };
  }

  get reply(): ReplyWriter {
    this.#rejectSkipped();
    return this.#buffer?.encoder ?? this.client.reply;
  }

  /**
   * Rejects the requests that were not run. A later request is getting its reply, so retrying them would
   * break the order.
   */
  #rejectSkipped(): void {
    if (this.#notRun.length > 0) for (const request of this.#notRun.splice(0)) this.client.refused(request);
  }

  // --- Backpressure ----------------------------------------------------------------------------------------

  /** Whether the replies go straight to a client that can take requests back. */
  get #hasBackpressure(): boolean {
    return this.#buffer === null && this.client.takeBack !== undefined;
  }

  get replyLimit(): ReplyLimit | undefined {
    return this.#hasBackpressure ? this.client.replyLimit : this.#buffer?.limit;
  }

  isCongested(read?: Request): boolean {
    return this.#hasBackpressure && this.client.isCongested?.(read) === true;
  }

  /** If this node's engine runs the batch, a read is deferred exactly as on a direct connection. */
  override permitted(request: Request): Request {
    this.#isPastWrites ||= request === this.#firstAfterWrites;
    if (!this.#isPastWrites || !(this.#isTakenBack || this.isCongested(request)))
      return super.permitted(request);
    this.takeBack([request]);
    this.#activity.passedOn();
    return NO_REQUEST;
  }

  postpones(): boolean {
    return this.#isTakenBack && this.#isPastWrites;
  }

  takeBack(requests: readonly Request[]): void {
    this.#isTakenBack = true;
    for (const request of requests) this.#notRun.push(request);
  }

  override allocated(bytes: number): void {
    if (this.#buffer === null) super.allocated(bytes);
  }

  // --- Outcomes --------------------------------------------------------------------------------------------

  refused(request: Request): void {
    this.#notRun.push(request);
  }

  unknown(): void {
    this.#rejectSkipped();
    replyUnknown(this.#buffer === null ? this.client : { reply: this.#buffer.encoder });
  }

  watched(watches: readonly Watch[]): void {
    this.client.watched?.(watches);
  }

  repeated(): void {
    this.client.repeated?.();
  }

  settled(count: number): void {
    this.#settled += count;
    this.#count(count);
  }

  #count(count: number): void {
    if ((this.#pending -= count) !== 0) return;
    const left = this.#notRun.length;
    const isTakenBack = this.#isTakenBack && left > 0;
    const canWait = this.#hasBackpressure || this.#buffer?.limit?.isExceeded === true;
    if (isTakenBack && (!canWait || this.#notRun.some(isBlocking))) this.#resubmit();
    else this.#done.resolve({ replied: this.#settled - left, left, isTakenBack });
  }

  #resubmit(): void {
    const requests = this.#notRun.splice(0);
    this.#isTakenBack = false;
    this.#settled -= requests.length;
    this.#pending = requests.length;
    for (const request of requests) this.#target.submit(request);
  }
}

function isBlocking(request: Request): boolean {
  return request.kind === 'command' && request.waits !== undefined;
}
