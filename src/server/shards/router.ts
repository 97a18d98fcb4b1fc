/**
 * Runs the requests of clients that take the cluster for one server: with `--proxy`, and over HTTP. Other
 * clients come here only with what concerns all shards.
 *
 * The requests of a client take effect in their order. Those for one shard leave together, and the next shard
 * gets its turn when they are answered. Reads in a row go to all their shards at once.
 */
import { ByteReader } from '../../store/base/bytes.ts';
import { type ReplyEncoder, writeEncodedReply } from '../../store/encoding/encoded-reply.ts';
import { isDoubted, slotsOf } from '../engine/gate.ts';
import { type Client, type CommandRequest, isWrite, type Request } from '../engine/request.ts';
import { replyTooLong } from '../errors.ts';
import { FORWARDED_REPLY_BYTES_MAX, LONG_ANSWER_BYTES } from '../forwarding/leader.ts';
import type { Couriers } from './couriers.ts';
import type { Neighbours } from './neighbours.ts';
import { type ShardNode, sleep } from './node.ts';

/** Reads that are under way at once: their replies wait here for their turn. */
const READS_MAX = 64;

/** Answers a request that concerns several shards. Resolves to false if it was not run. */
export type Spread = (request: CommandRequest) => Promise<boolean>;

interface Line {
  readonly requests: Request[];
  /** Whether commands over all keys mean those of all shards. */
  readonly isWhole: boolean;
}

export class Router {
  readonly #node: ShardNode;
  readonly #neighbours: Neighbours;
  readonly #couriers: Couriers;
  readonly #spreadOf: (request: CommandRequest, isWhole: boolean) => Spread | undefined;
  readonly #lines = new Map<Client, Line>();

  constructor(
    node: ShardNode,
    neighbours: Neighbours,
    couriers: Couriers,
    spreadOf: (request: CommandRequest, isWhole: boolean) => Spread | undefined,
  ) {
    this.#node = node;
    this.#neighbours = neighbours;
    this.#couriers = couriers;
    this.#spreadOf = spreadOf;
  }

  /** Takes a request. The answer comes later, never within this call. */
  submit(request: Request, isWhole: boolean): void {
    const { client } = request;
    const known = this.#lines.get(client);
    if (known !== undefined) return void known.requests.push(request);
    const line = { requests: [request], isWhole };
    this.#lines.set(client, line);
    this.#serve(client, line).catch(this.#node.onFatal);
  }

  async #serve(client: Client, line: Line): Promise<void> {
    await sleep(this.#node, 0);
    while (line.requests.length > 0) {
      const answered = await this.#next(client, line);
      if (answered > 0) client.settled(answered);
    }
    this.#lines.delete(client);
  }

  #shardOf(request: Request): string {
    const { shard } = this.#node.store;
    const { slot } = slotsOf(request);
    if (slot >= 0 && shard.hasOthers && !isDoubted(shard, this.#node.clusterId))
      return this.#neighbours.ownerOf(slot);
    // One log gives all subscribers one order.
    const isMessage = request.kind === 'command' && request.command.name === 'publish';
    return (isMessage ? shard.state?.shards[0]?.name : undefined) ?? shard.name;
  }

  /** Takes the first requests off the line. Resolves to the number of those that are answered. */
  async #next(client: Client, { requests, isWhole }: Line): Promise<number> {
    const first = requests[0] as Request;
    const spreadOf = (request: Request): Spread | undefined =>
      request.kind === 'command' ? this.#spreadOf(request, isWhole) : undefined;
    const spread = spreadOf(first);
    if (first.kind === 'text' || (spread !== undefined && first.kind === 'command')) {
      if (first.kind === 'text') first.write(client.reply);
      else if ((await spread?.(first)) === false) client.refused(first);
      return requests.splice(0, 1).length;
    }
    const runOf = (belongs: (request: Request, at: number) => boolean): Request[] => {
      const end = requests.findIndex(
        (request, at) => request.kind === 'text' || spreadOf(request) !== undefined || !belongs(request, at),
      );
      return requests.slice(0, end === -1 ? undefined : end);
    };
    const shard = this.#shardOf(first);
    const together = runOf((request) => this.#shardOf(request) === shard);
    const reads = runOf(
      (request, at) =>
        at < READS_MAX && request.kind === 'command' && request.waits === undefined && !isWrite(request),
    );
    if (reads.length > Math.min(1, together.length) && reads.length >= Math.min(READS_MAX, together.length))
      return this.#read(client, requests, reads.length);
    const { answered, left } = await this.#couriers.run(together, () => this.#shardOf(first));
    if (left < together.length) {
      requests.splice(0, together.length - left);
      return answered;
    }
    for (const request of requests.splice(0, left)) client.refused(request);
    return left;
  }

  async #read(client: Client, requests: Request[], count: number): Promise<number> {
    const reads = requests.slice(0, count);
    const replies = await Promise.all(
      reads.map((read) => this.#couriers.fetch(read, () => this.#shardOf(read))),
    );
    requests.splice(0, count);
    let bytes = 0;
    reads.forEach((read, at) => {
      const reply = replies[at] ?? null;
      if (reply === null) client.refused(read);
      else pass(reply, client);
      bytes += reply?.length ?? 0;
    });
    if (bytes < LONG_ANSWER_BYTES || client.takeBack === undefined) return count;
    // The client sends the rest again when its peer has fetched these replies.
    const rest = requests.splice(0);
    client.takeBack(rest);
    return count + rest.length;
  }
}

/** Writes a reply that was kept to its client. */
export function pass(kept: ReplyEncoder, { reply }: Client): void {
  if (kept.overflowed) reply.error(replyTooLong(FORWARDED_REPLY_BYTES_MAX));
  else writeEncodedReply(new ByteReader(kept.view()), reply);
}
