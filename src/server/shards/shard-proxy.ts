/**
 * Runs the requests of clients that treat the cluster as a single server: those of `--proxy` nodes and of the
 * HTTP API. Requests of other clients come here only if they involve all shards.
 *
 * A client's requests take effect in order. Consecutive requests for one shard are sent as a batch, and the
 * next shard's batch is sent once they have their replies. Consecutive reads may run concurrently; see
 * `parallel-reads.ts`. A request with slots in several shards runs alone: see `../transactions/`.
 */
import { isKeylessLeaseCommand, needsAllShards } from '../../store/slots/all-keys.ts';
import { CROSS_SLOT, SEVERAL_SLOTS } from '../../store/slots/keys.ts';
import { mayBeStale, slotsOf } from '../engine/gate.ts';
import type { Client, Request } from '../engine/request.ts';
import { ERRORS, errorText } from '../errors.ts';
import { LARGE_RESPONSE_BYTES } from '../routing/leader.ts';
import { allSlotsOf, planOf } from '../transactions/planner.ts';
import type { ShardClient } from './shard-client.ts';
import type { RemoteShards } from './remote-shards.ts';
import { type ShardNode, sleep } from './node.ts';
import type { Outages } from './outages.ts';
import { isVersionedRead, PARALLEL_ROUND_TRIPS, readInParallel } from './parallel-reads.ts';
import { writeBufferedReply } from './replies.ts';
import type { ScriptCopier } from './script-copier.ts';
import type { FanOutCommands } from './fan-out.ts';
import type { Transactions } from './transactions.ts';
import { watchAcrossShards } from './watch-across.ts';

/** Maximum number of concurrent reads per client. Their replies are buffered here and delivered in order. */
const READS_MAX = 64;

interface Line {
  readonly requests: Request[];
  /** Whether the client treats the cluster as a single server. */
  readonly isWhole: boolean;
  /** The number of requests that must complete before reads may run concurrently again. */
  serial: number;
}

export interface ShardProxyParts {
  readonly remoteShards: RemoteShards;
  readonly outages: Outages;
  readonly shardClient: ShardClient;
  readonly spreads: FanOutCommands;
  readonly scripts: ScriptCopier;
  readonly transactions: Transactions;
}

export class ShardProxy {
  readonly #node: ShardNode;
  readonly #parts: ShardProxyParts;
  readonly #lines = new Map<Client, Line>();

  constructor(node: ShardNode, parts: ShardProxyParts) {
    this.#node = node;
    this.#parts = parts;
  }

  /** Queues a request. The reply is always delivered asynchronously, never during this call. */
  submit(request: Request, isWhole: boolean): void {
    const { client } = request;
    const known = this.#lines.get(client);
    if (known !== undefined) return void known.requests.push(request);
    const line = { requests: [request], isWhole, serial: 0 };
    this.#lines.set(client, line);
    this.#serve(client, line).catch(this.#node.onFatal);
  }

  async #serve(client: Client, line: Line): Promise<void> {
    await sleep(this.#node, 0);
    while (line.requests.length > 0) {
      const replied = await this.#next(client, line);
      line.serial -= replied;
      if (replied > 0) client.settled(replied);
    }
    this.#lines.delete(client);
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

  /** For a request in one slot. */
  readonly #shardOfRead = (request: Request): string => this.#shardOf(request) ?? this.#node.store.shard.name;

  #ownersOf(request: Request): string[] {
    return [...new Set(allSlotsOf(request).map((slot) => this.#parts.remoteShards.ownerOf(slot)))];
  }

  /** Runs requests from the head of the client's queue and removes them. Resolves to the number completed. */
  async #next(client: Client, line: Line): Promise<number> {
    const { shardClient, spreads, scripts } = this.#parts;
    const { requests, isWhole } = line;
    const first = requests[0] as Request;
    const spread = first.kind === 'command' ? spreads.of(first, isWhole) : undefined;
    if (first.kind === 'text' || (spread !== undefined && first.kind === 'command')) {
      if (first.kind === 'text') first.write(client.reply);
      else if ((await spread?.(first)) === false) client.refused(first);
      return requests.splice(0, 1).length;
    }
    const reads = this.#parallelReads(line);
    if (reads.length > 0) return this.#read(client, line, reads);
    const shard = this.#shardOf(first);
    if (shard === null) {
      await this.#runAcrossShards(first, isWhole);
      return requests.splice(0, 1).length;
    }
    const needsScripts = (request: Request): boolean =>
      isWhole && scripts.unchecked(request, shard).length > 0;
    const error =
      this.#rejection(first, isWhole) ?? (needsScripts(first) ? await scripts.provide(first, shard) : null);
    if (error !== null) {
      client.reply.error(error);
      return requests.splice(0, 1).length;
    }
    const together = this.#prefix(
      line,
      (request, at) =>
        at === 0 ||
        (this.#shardOf(request) === shard && !needsScripts(request) && !this.#rejection(request, isWhole)),
    );
    const { replied, left } = await shardClient.run(together, () => this.#shardOf(first));
    if (left < together.length) {
      requests.splice(0, together.length - left);
      return replied;
    }
    // A migration has divided the slots of the first request among several shards.
    if (this.#shardOf(first) === null) return 0;
    for (const request of requests.splice(0, left)) client.refused(request);
    return left;
  }

  /** Runs a request with slots in several shards, and writes its reply. */
  async #runAcrossShards(request: Request, isWhole: boolean): Promise<void> {
    const { outages, scripts, transactions } = this.#parts;
    const { client } = request;
    if (!isWhole) return client.reply.error(CROSS_SLOT);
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
  #rejection(request: Request, isWhole: boolean): string | null {
    if (request.kind !== 'transaction' || !isWhole || !this.#node.store.shard.hasOthers) return null;
    const command = request.calls.find((call) => needsAllShards(call.command))?.command.name;
    return command === undefined ? null : errorText(ERRORS.allShardsInTransaction, { command });
  }

  /** Returns the longest prefix of the queue whose requests each go to one shard and satisfy `belongs`. */
  #prefix({ requests, isWhole }: Line, belongs: (request: Request, at: number) => boolean): Request[] {
    const end = requests.findIndex(
      (request, at) =>
        request.kind === 'text' ||
        (request.kind === 'command' && this.#parts.spreads.of(request, isWhole) !== undefined) ||
        !belongs(request, at),
    );
    return requests.slice(0, end === -1 ? undefined : end);
  }

  /**
   * Returns the reads at the head of the queue if running them concurrently saves round trips, or else none.
   */
  #parallelReads(line: Line): Request[] {
    if (line.serial > 0 || line.requests.length <= PARALLEL_ROUND_TRIPS) return [];
    const reads = this.#prefix(
      line,
      (request, at) => at < READS_MAX && isVersionedRead(request) && slotsOf(request).slot >= 0,
    );
    const visits = reads.map(this.#shardOfRead).filter((shard, at, shards) => shard !== shards[at - 1]);
    const isWorthwhile = visits.length > PARALLEL_ROUND_TRIPS;
    return isWorthwhile && !visits.some((shard) => this.#parts.outages.isDown(shard)) ? reads : [];
  }

  async #read(client: Client, line: Line, reads: readonly Request[]): Promise<number> {
    const { requests } = line;
    const replies = await readInParallel(this.#parts.shardClient, reads, this.#shardOfRead);
    // Run any remaining reads serially: keys that keep changing would make every concurrent attempt fail.
    line.serial = reads.length;
    requests.splice(0, replies.length);
    for (const reply of replies) writeBufferedReply(reply, client);
    const bytes = replies.reduce((sum, { length }) => sum + length, 0);
    if (bytes < LARGE_RESPONSE_BYTES || client.takeBack === undefined) return replies.length;
    // Backpressure: the client resubmits the rest once its socket has drained these replies.
    const rest = requests.splice(0);
    client.takeBack(rest);
    return replies.length + rest.length;
  }
}
