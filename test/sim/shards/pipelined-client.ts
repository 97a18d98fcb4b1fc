/** A client of a proxy: the real `Pipeline`, in a connection without a socket. */
import { BackPressure } from '../../../src/server/clients/back-pressure.ts';
import { Pipeline, type PipelinedConnection } from '../../../src/server/clients/pipeline.ts';
import type { Blocked, Outcome } from '../../../src/server/engine/outcome.ts';
import {
  type Client,
  type ClientIdentity,
  type FlowControl,
  isWrite,
  NODE_CLIENT,
  type Request,
  type RequestGroup,
} from '../../../src/server/engine/request.ts';
import type { ReplyLimit } from '../../../src/server/reply-limit.ts';
import type { RespWriter } from '../../../src/server/resp/writer.ts';
import { writeOutcome } from '../../../src/server/testing/requests.ts';
import type { ReplyWriter } from '../../../src/store/reply.ts';
import { Recorder } from '../../../src/store/testing/harness.ts';
import type { SimNode } from './node.ts';

/** The error for a request that has not run. */
export const REFUSED = 'refused';

export interface PipelinedClientOptions {
  readonly identity?: ClientIdentity;
  readonly relaxedOrder?: boolean;
  /** Called when replies may have been written, or requests handed back. */
  onProgress?(): void;
  /** Called when a request has its reply. */
  onCompleted?(outcome: Outcome): void;
  onBlocked?(request: Request, outcome: Blocked): void;
  unreadBytes?(): number;
}

export class PipelinedClient implements Client, FlowControl {
  readonly writer: Recorder = new Recorder();
  readonly link = null;
  readonly pipeline: Pipeline = new Pipeline(this as unknown as PipelinedConnection);
  readonly backPressure: BackPressure = new BackPressure(this.writer as unknown as RespWriter);
  readonly identity: ClientIdentity;
  readonly flowControl: FlowControl = this;
  replyLimit: ReplyLimit | null = null;
  readonly proxy = true;
  readonly readsHere = false;
  readonly tracker = null;
  readonly pushes = { hasReady: false };
  readonly transaction = {};
  readonly keyWait = { onReplied(): void {} };
  readonly port: object;
  readonly #node: SimNode;
  readonly #options: PipelinedClientOptions;

  constructor(node: SimNode, options: PipelinedClientOptions) {
    this.#node = node;
    this.#options = options;
    this.identity = options.identity ?? { ...NODE_CLIENT.identity, userName: 'default' };
    Object.defineProperty(this.writer, 'length', { get: () => options.unreadBytes?.() ?? 0 });
    const memory = { isWithinLimit: true, admits: () => true, count() {} };
    this.port = { router: node.router, engine: {}, memory, proxy: true, clusterDown: () => REFUSED };
  }

  send(requests: readonly Request[]): void {
    for (const request of requests) this.pipeline.add(request, isWrite(request));
    this.pipeline.submit();
  }

  get reply(): ReplyWriter {
    return this.pipeline.reply;
  }

  get group(): RequestGroup {
    return this.pipeline.group;
  }

  get reorderBuffer(): Pipeline | null {
    return this.#options.relaxedOrder === true ? this.pipeline : null;
  }

  isCongested(read: Request | null): boolean {
    return read === null ? this.backPressure.congested : this.pipeline.mustDefer(read);
  }

  complete(request: Request, outcome: Outcome): void {
    if (outcome.kind === 'blocked') return this.#options.onBlocked?.(request, outcome);
    this.applyOutcome(request, outcome);
    this.pipeline.countCompleted();
    this.onOutcome();
  }

  applyOutcome(request: Request, outcome: Outcome): void {
    if (outcome.kind === 'notRun') this.pipeline.replyIfNotRun(request)(this.reply);
    writeOutcome(request, outcome);
    this.#options.onCompleted?.(outcome);
  }

  onOutcome(): void {
    this.#options.onProgress?.();
    if (this.pipeline.hasBuffered) this.#node.shards.node.clock.soon(() => this.pipeline.submit());
  }
}
