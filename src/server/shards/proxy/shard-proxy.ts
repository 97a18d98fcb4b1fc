/**
 * Runs the requests of clients that treat the cluster as a single server: those of `--proxy` nodes and of the
 * HTTP API. Requests of other clients come here only if they involve all shards.
 *
 * A client's requests take effect in order. Consecutive requests for one shard are sent as a batch, and the
 * next shard's batch is sent once they have their replies. A pipeline that keeps changing shards is combined
 * instead; see `pipelines.ts`. A request with slots in several shards runs alone: see `../transactions/`.
 *
 * A client that does not read its replies takes the rest of its queue back, and resubmits it later.
 */
import { ByteReader } from '../../../store/base/bytes.ts';
import { writeEncodedReply } from '../../../store/encoding/encoded-reply.ts';
import { isKeylessLeaseCommand, needsAllShards } from '../../../store/scope.ts';
import { CROSS_SLOT, SEVERAL_SLOTS } from '../../../store/slots/footprint.ts';
import { mayBeStale, slotsOf } from '../../engine/gate.ts';
import { type Client, replyUnknown, type Request } from '../../engine/request.ts';
import { ERRORS, errorText } from '../../errors.ts';
import { SHORT_REPLY_BYTES } from '../../reply-limit.ts';
import { allSlotsOf, planOf } from '../../transactions/planner.ts';
import type { ShardClient } from './shard-client.ts';
import type { RemoteShards } from '../map/remote-shards.ts';
import { type ShardNode, sleep } from '../node.ts';
import type { Outages } from '../map/outages.ts';
import { type Group, GROUP_REPLY_BYTES_MAX, groupOf } from './pipelines.ts';
import type { ScriptCopier } from './script-copier.ts';
import type { FanOutCommands } from './fan-out.ts';
import type { Transactions } from './transactions.ts';
import { watchAcrossShards } from './watch-across.ts';

interface ClientQueue {
  readonly requests: Request[];
  /** Whether the client treats the cluster as a single server. */
  readonly isProxied: boolean;
  /** The number of requests that must complete before any are combined again. */
  serial: number;
  /** Whether a shard has applied backpressure to the last batch. */
  isTakenBack: boolean;
}

export interface ShardProxyParts {
  readonly remoteShards: RemoteShards;
  readonly outages: Outages;
  readonly shardClient: ShardClient;
  readonly fanOut: FanOutCommands;
  readonly scripts: ScriptCopier;
  readonly transactions: Transactions;
}

export class ShardProxy {
  readonly #node: ShardNode;
  readonly #parts: ShardProxyParts;
  readonly #lines = new Map<Client, ClientQueue>();
  /**
   * Whether a group with writes is running. Concurrent groups would mostly conflict, and the batches of
   * concurrent clients share their commits anyway.
   */
  #isLocking = false;

  constructor(node: ShardNode, parts: ShardProxyParts) {
    this.#node = node;
    this.#parts = parts;
  }

  /** Queues a request. The reply is always delivered asynchronously, never during this call. */
  submit(request: Request, isProxied: boolean): void {
    const { client } = request;
    const known = this.#lines.get(client);
    if (known !== undefined) return void known.requests.push(request);
    const line = { requests: [request], isProxied, serial: 0, isTakenBack: false };
    this.#lines.set(client, line);
    this.#serve(client, line).catch(this.#node.onFatal);
  }

  async #serve(client: Client, line: ClientQueue): Promise<void> {
    await sleep(this.#node, 0);
    while (line.requests.length > 0) {
      const replied = await this.#next(client, line);
      line.serial -= replied;
      const settled = replied + this.#applyBackpressure(client, line, replied);
      if (settled > 0) client.settled(settled);
    }
    this.#lines.delete(client);
  }

  /**
   * Returns the queued requests to a client that can't take their replies now. The result is their number.
   */
  #applyBackpressure(client: Client, line: ClientQueue, replied: number): number {
    if (line.requests.length === 0 || client.takeBack === undefined) return 0;
    // A blocking command is submitted only when nothing is pending, so it is never taken back.
    const isCongested = line.isTakenBack || (replied > 0 && client.isCongested?.() === true);
    line.isTakenBack = false;
    if (!isCongested) return 0;
    const rest = line.requests.splice(0);
    client.takeBack(rest);
    return rest.length;
  }

  /** Returns null if the request has slots in several shards. */
  readonly #shardOf = (request: Request): string | null => {
    const { shard } = this.#node.store;
    const { slot } = slotsOf(request);
    const isServing = shard.hasOthers && !mayBeStale(shard, this.#node.clusterId);
    if (slot >= 0 && isServing) return this.#parts.remoteShards.ownerOf(slot);
    // A client that blocked before the second shard was added gets its error from this shard's gate.
    if (slot === SEVERAL_SLOTS && isServing && !(request.kind === 'command' && request.waits !== undefined)) {
      const [owner = null, other] = this.#ownersOf(request);
      return other === undefined ? owner : null;
    }
    if (request.kind !== 'command') return shard.name;
    // PUBLISH goes through the first shard's log, so that all subscribers see messages in the same order.
    const isForFirst =
      request.command.name === 'publish' || (isServing && isKeylessLeaseCommand(request.command));
    return (isForFirst ? shard.state?.shards[0]?.name : undefined) ?? shard.name;
  };

  readonly #ownerOf = (slot: number): string => this.#parts.remoteShards.ownerOf(slot);

  #ownersOf(request: Request): string[] {
    return [...new Set(allSlotsOf(request).map(this.#ownerOf))];
  }

  /** Runs requests from the head of the client's queue and removes them. Resolves to the number completed. */
  async #next(client: Client, line: ClientQueue): Promise<number> {
    const { shardClient, fanOut, scripts } = this.#parts;
    const { requests, isProxied } = line;
    const first = requests[0] as Request;
    const fanOutHandler = first.kind === 'command' ? fanOut.of(first, isProxied) : undefined;
    if (first.kind === 'text' || (fanOutHandler !== undefined && first.kind === 'command')) {
      if (first.kind === 'text') first.write(client.reply);
      else if ((await fanOutHandler?.(first)) === false) client.refused(first);
      return requests.splice(0, 1).length;
    }
    const group = this.#groupOf(line);
    if (group !== null) return this.#runGroup(client, line, group);
    const shard = this.#shardOf(first);
    if (shard === null) {
      await this.#runAcrossShards(first, isProxied);
      return requests.splice(0, 1).length;
    }
    const needsScripts = (request: Request): boolean =>
      isProxied && scripts.unchecked(request, shard).length > 0;
    const error =
      this.#rejection(first, isProxied) ?? (needsScripts(first) ? await scripts.provide(first, shard) : null);
    if (error !== null) {
      client.reply.error(error);
      return requests.splice(0, 1).length;
    }
    const together = this.#prefix(
      line,
      (request, at) =>
        at === 0 ||
        (this.#shardOf(request) === shard && !needsScripts(request) && !this.#rejection(request, isProxied)),
    );
    const { replied, left, isTakenBack } = await shardClient.run(together, () => this.#shardOf(first));
    line.isTakenBack = isTakenBack;
    if (left < together.length || isTakenBack) {
      requests.splice(0, together.length - left);
      return replied;
    }
    // A migration has divided the slots of the first request among several shards.
    if (this.#shardOf(first) === null) return 0;
    for (const request of requests.splice(0, left)) client.refused(request);
    return left;
  }

  /** Runs a request with slots in several shards, and writes its reply. */
  async #runAcrossShards(request: Request, isProxied: boolean): Promise<void> {
    const { outages, scripts, transactions } = this.#parts;
    const { client } = request;
    if (!isProxied) return client.reply.error(CROSS_SLOT);
    if (request.kind === 'watch') {
      if (await watchAcrossShards(this.#parts, request, this.#node.clock.monotonic())) return;
    } else {
      const plan = planOf(request);
      if (typeof plan === 'string') return client.reply.error(plan);
      const error = await scripts.loadOwnScripts(request, this.#ownersOf(request)[0] ?? '');
      if (error !== null) return client.reply.error(error);
      if (await transactions.run(plan, request)) return;
    }
    const shard = this.#ownersOf(request).find((owner) => outages.isDown(owner));
    if (shard === undefined) client.refused(request);
    else client.reply.error(errorText(ERRORS.shardDown, { shard }));
  }

  /** Returns the error for a transaction with a command that needs all shards, or null for other requests. */
  #rejection(request: Request, isProxied: boolean): string | null {
    if (request.kind !== 'transaction' || !isProxied || !this.#node.store.shard.hasOthers) return null;
    const command = request.calls.find((call) => needsAllShards(call.command))?.command.name;
    return command === undefined ? null : errorText(ERRORS.allShardsInTransaction, { command });
  }

  /** Returns the longest prefix of the queue whose requests each go to one shard and satisfy `belongs`. */
  #prefix(
    { requests, isProxied }: ClientQueue,
    belongs: (request: Request, at: number) => boolean,
  ): Request[] {
    const end = requests.findIndex(
      (request, at) =>
        request.kind === 'text' ||
        (request.kind === 'command' && this.#parts.fanOut.of(request, isProxied) !== undefined) ||
        !belongs(request, at),
    );
    return requests.slice(0, end === -1 ? undefined : end);
  }

  #groupOf({ requests, isProxied, serial }: ClientQueue): Group | null {
    const { shard } = this.#node.store;
    if (serial > 0 || !isProxied || !shard.hasOthers) return null;
    return groupOf(requests, { ownerOf: this.#ownerOf, ownShard: shard.name, mayLock: !this.#isLocking });
  }

  /** Runs the group at the head of the client's queue. If that fails, its requests run one after another. */
  async #runGroup(client: Client, line: ClientQueue, { plan, requests }: Group): Promise<number> {
    const locks = !plan.isVersionedRead;
    if (locks) this.#isLocking = true;
    const replies = await this.#parts.transactions.attempt(plan, client, GROUP_REPLY_BYTES_MAX);
    if (locks) this.#isLocking = false;
    if (replies === null) {
      line.serial = requests.length;
      return 0;
    }
    line.requests.splice(0, requests.length);
    if (replies === 'unknown') {
      for (const request of requests) replyUnknown(request.client);
      return requests.length;
    }
    const reader = new ByteReader(replies);
    for (const request of requests) writeEncodedReply(reader, request.client.reply);
    if (replies.length >= SHORT_REPLY_BYTES) client.allocated?.(replies.length);
    return requests.length;
  }
}
