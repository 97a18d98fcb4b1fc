/** Stands in for a client while some of its requests are at one shard, and finds out which were not run. */
import type { Watch } from '../../store/command.ts';
import type { ReplyWriter } from '../../store/reply.ts';
import { type Client, type Request, tellUnknown } from '../engine/request.ts';
import { StandIn } from '../engine/stand-in.ts';

export interface Relayed {
  /** Requests that the client has its answer to. */
  readonly answered: number;
  /** The last requests, which were not run and can be sent again. */
  readonly left: number;
}

export class Relay extends StandIn implements Client {
  readonly order = { isCut: false };
  readonly #buffer: ReplyWriter | null;
  readonly #done = Promise.withResolvers<Relayed>();
  #notRun: Request[] = [];
  #open = 0;
  #settled = 0;

  /** `buffer`: takes the replies in place of the client. */
  constructor(client: Client, buffer: ReplyWriter | null) {
    super(client);
    this.#buffer = buffer;
  }

  run(requests: readonly Request[], submit: (request: Request) => void): Promise<Relayed> {
    this.#open = requests.length;
    for (const request of requests) submit(this.#own(request));
    return this.#done.promise;
  }

  #own(request: Request): Request {
    if (request.kind !== 'command' || request.waits === undefined) return { ...request, client: this };
    const { waits } = request;
    const end = (): false => (this.#count(1), false);
    return {
      ...request,
      client: this,
      // Neither a request that is no longer wanted nor one that waits is settled.
      waits: {
        again: waits.again,
        starts: () => waits.starts() || end(),
        nothingYet: (wait, seen) => void (waits.nothingYet(wait, seen), end()),
      },
    };
  }

  get reply(): ReplyWriter {
    this.#giveUp();
    return this.#buffer ?? this.client.reply;
  }

  /** A later request is answered, so those before it can't run in their order any more. */
  #giveUp(): void {
    if (this.#notRun.length > 0) for (const request of this.#notRun.splice(0)) this.client.refused(request);
  }

  refused(request: Request): void {
    this.#notRun.push(request);
  }

  unknown(): void {
    this.#giveUp();
    tellUnknown(this.#buffer === null ? this.client : { reply: this.#buffer });
  }

  watched(watches: readonly Watch[]): void {
    this.client.watched(watches);
  }

  repeated(): void {
    this.client.repeated();
  }

  settled(count: number): void {
    this.#settled += count;
    this.#count(count);
  }

  #count(count: number): void {
    const left = this.#notRun.length;
    if ((this.#open -= count) === 0) this.#done.resolve({ answered: this.#settled - left, left });
  }
}
