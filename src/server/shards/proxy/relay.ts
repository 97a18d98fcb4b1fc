/** Acts as the client for a batch of requests sent to one shard, and tracks which of them were not run. */
import type { ReplyWriter } from '../../../store/reply.ts';
import { NOT_LEADER, type Outcome } from '../../engine/outcome.ts';
import {
  type Client,
  type FlowControl,
  isBlocking,
  isWrite,
  type Request,
  type RequestOrder,
} from '../../engine/request.ts';
import { ClientWrapper } from '../../engine/client-wrapper.ts';
import type { ReplyLimit } from '../../reply-limit.ts';
import type { ToLeader } from '../../routing/router.ts';
import type { BufferedReply } from './buffered-reply.ts';

export interface Relayed {
  /** Number of requests at the end of the batch that were not run and can be retried. */
  readonly left: number;
  /** Whether they were left because of backpressure, so that the client has to take them back. */
  readonly isTakenBack: boolean;
}

export class Relay extends ClientWrapper implements FlowControl {
  readonly flowControl: FlowControl = this;
  readonly order: RequestOrder = { isForwarded: false, isCut: false };
  readonly #buffer: BufferedReply | null;
  readonly #target: ToLeader;
  /** The client's flow control, if the replies go straight to the client. */
  readonly #clientFlow: FlowControl | null;
  readonly #done = Promise.withResolvers<Relayed>();
  #requests: readonly Request[] = [];
  /** How many of the requests have their final outcome, and how many after those were not run. */
  #completed = 0;
  #notRun = 0;
  #isTakenBack = false;
  /** The first request after the last write. Reads from there on may be deferred. */
  #firstAfterWrites: Request | null = null;
  #isPastWrites = false;

  /** If `buffer` is not null, it gets the reply and the outcome instead of the client. */
  constructor(client: Client, buffer: BufferedReply | null, target: ToLeader) {
    super(client);
    this.#buffer = buffer;
    this.#target = target;
    this.#clientFlow = buffer === null ? client.flowControl : null;
  }

  /** Completes the requests, except for those that are left. */
  run(requests: readonly Request[]): Promise<Relayed> {
    this.#submit(requests);
    return this.#done.promise;
  }

  #submit(requests: readonly Request[]): void {
    this.#requests = requests;
    this.#completed = this.#notRun = 0;
    this.#isTakenBack = this.#isPastWrites = false;
    this.#firstAfterWrites = null;
    for (const request of requests) {
      const wrapped = this.#wrap(request);
      if (isWrite(request) || isBlocking(request)) this.#firstAfterWrites = null;
      else this.#firstAfterWrites ??= wrapped;
      this.#target.submit(wrapped);
    }
  }

  #wrap(request: Request): Request {
    if (request.kind !== 'command' || request.waits === undefined) return { ...request, client: this };
    const { waits } = request;
    return { ...request, client: this, waits: { again: waits.again, starts: () => waits.starts() } };
  }

  get reply(): ReplyWriter {
    this.#rejectSkipped();
    return this.#buffer?.encoder ?? this.client.reply;
  }

  // --- Backpressure ----------------------------------------------------------------------------------------

  get replyLimit(): ReplyLimit | null {
    return this.#clientFlow?.replyLimit ?? this.#buffer?.limit ?? null;
  }

  isCongested(read: Request | null): boolean {
    return this.#clientFlow?.isCongested(read) === true;
  }

  /** If this node's engine runs the batch, a read is deferred exactly as on a direct connection. */
  defers(read: Request): boolean {
    this.#isPastWrites ||= read === this.#firstAfterWrites;
    return this.#isPastWrites && (this.#isTakenBack || this.isCongested(read));
  }

  willDefer(): boolean {
    return this.#isTakenBack && this.#isPastWrites;
  }

  // --- Outcomes --------------------------------------------------------------------------------------------

  complete(_wrapped: Request, outcome: Outcome): void {
    if (outcome.kind === 'notRun') {
      this.#notRun++;
      this.#isTakenBack ||= outcome.reason === 'backpressure';
    } else {
      this.#rejectSkipped();
      this.#completeNext(outcome);
    }
    if (this.#completed + this.#notRun === this.#requests.length) this.#end();
  }

  /** A later request has run, so retrying those that were not run would break the order. */
  #rejectSkipped(): void {
    for (; this.#notRun > 0; this.#notRun--) this.#completeNext(NOT_LEADER);
  }

  #completeNext(outcome: Outcome): void {
    const request = this.#requests[this.#completed++] as Request;
    if (this.#buffer === null) this.client.complete(request, outcome);
    else this.#buffer.complete(outcome);
  }

  #end(): void {
    const left = this.#requests.slice(this.#completed);
    const isTakenBack = this.#isTakenBack && left.length > 0;
    const canWait = this.#clientFlow !== null || this.#buffer?.limit?.isExceeded === true;
    if (isTakenBack && (!canWait || left.some(isBlocking))) this.#submit(left);
    else this.#done.resolve({ left: left.length, isTakenBack });
  }
}
