/**
 * Runs a command in every shard that owns slots. Each shard also reports the slots that it owns at that point
 * in its log, so the caller can tell whether a migration has made the replies incomplete. A shard without
 * slots holds no visible key, and may be down.
 *
 * The slots are stored with the reply to an idempotent flush, so a retry can tell whether every slot was
 * flushed.
 */
import { ByteReader } from '../../../store/base/bytes.ts';
import type { Call } from '../../../store/command.ts';
import { slotsCommand } from '../../../store/commands/shards.ts';
import { coversOnce, type Ranges } from '../../../store/slots/ranges.ts';
import { LEADER_WAIT_MS } from '../../engine/engine.ts';
import { type CommandRequest, NODE_CLIENT, type Request } from '../../engine/request.ts';
import { BUFFERED_REPLY_BYTES_MAX } from '../../routing/leader.ts';
import type { GatheredReplies } from '../../transactions/gathered-replies.ts';
import { replyTooLong } from '../../errors.ts';
import { readHead } from '../../transactions/participants.ts';
import type { ShardClient } from './shard-client.ts';
import type { RemoteShards } from '../map/remote-shards.ts';
import type { ShardNode } from '../node.ts';
import type { Outages } from '../map/outages.ts';
import { forEachScalar, type Scalars, scalarsOf } from './replies.ts';

const CUTOVER_CHECK_MS = 10;

export interface OwnerReplies {
  /** Each shard's encoded replies to the calls. */
  readonly encoded: readonly Uint8Array[];
  /** The same replies, decoded at every access. They take several times as much memory. */
  readonly replies: readonly Scalars[];
  /** The slots of the shards in `replies`. */
  readonly slots: Ranges;
  readonly errors: readonly string[];
  /** Whether a shard has not accepted the request. */
  readonly isIncomplete: boolean;
  /** Whether a shard has sent the cached reply of an earlier attempt. */
  readonly isRepeated: boolean;
}

type Origin = Pick<CommandRequest, 'client' | 'database' | 'once'>;
const THIS_NODE: Origin = { client: NODE_CLIENT, once: null };

export class SlotOwners {
  readonly #node: ShardNode;
  readonly #remoteShards: RemoteShards;
  readonly #shardClient: ShardClient;
  readonly #outages: Outages;

  constructor(node: ShardNode, remoteShards: RemoteShards, shardClient: ShardClient, outages: Outages) {
    this.#node = node;
    this.#remoteShards = remoteShards;
    this.#shardClient = shardClient;
    this.#outages = outages;
  }

  /** The shard that keeps the common tables and opens sessions. */
  get first(): string {
    const { state, name } = this.#node.store.shard;
    return state?.shards[0]?.name ?? name;
  }

  get names(): string[] {
    const { shard } = this.#node.store;
    return shard.hasOthers ? [...new Set(this.#remoteShards.map.map(({ owner }) => owner))] : [shard.name];
  }

  /** The shards that own slots, plus the shards without slots that are up. */
  get namesWithSpares(): string[] {
    const listed = this.#node.store.shard.state?.shards.map(({ name }) => name) ?? [];
    return [...new Set([...listed.filter((name) => !this.#outages.isDown(name)), ...this.names])];
  }

  /** Runs the calls once in each owner, as a transaction. `limit`: only for reads, which may run twice. */
  async run(
    calls: readonly Call[],
    origin: Origin = THIS_NODE,
    limit?: GatheredReplies,
  ): Promise<OwnerReplies> {
    const { client, database = 0, once } = origin;
    const args = [slotsCommand.name, ...(calls[0]?.command.merge === 'count' ? ['counted'] : [])];
    const all = [{ command: slotsCommand, args }, ...calls];
    const request: Request = { kind: 'transaction', client, database, calls: all, watches: [], once };
    limit?.beginRound();
    const kept = await Promise.all(
      this.names.map((name) => this.#shardClient.fetch(request, () => name, limit)),
    );
    if (limit?.isExceeded === true) {
      if (limit.isGranted || limit.largestBytes > BUFFERED_REPLY_BYTES_MAX)
        return {
          encoded: [],
          replies: [],
          slots: [],
          errors: [replyTooLong(BUFFERED_REPLY_BYTES_MAX)],
          isIncomplete: false,
          isRepeated: false,
        };
      // The replies that have arrived are dropped, so that a waiting request holds no memory.
      kept.length = 0;
      await limit.reserve();
      return this.run(calls, origin, limit);
    }
    const results = kept.filter((each) => each !== null);
    const encoded: Uint8Array[] = [];
    const slots: Ranges[] = [];
    const errors: string[] = [];
    for (const result of results) {
      if (result.failed || result.overflowed) {
        errors.push(String(scalarsOf(result)));
        continue;
      }
      const reader = new ByteReader(result.view());
      readHead(reader);
      slots.push(JSON.parse(readHead(reader).text) as Ranges);
      encoded.push(result.view().subarray(reader.offset));
    }
    return {
      encoded,
      get replies() {
        return encoded.map((replies) => {
          const scalars: Scalars[number][] = [];
          forEachScalar(replies, (scalar) => scalars.push(scalar));
          return scalars;
        });
      },
      slots: slots.flat(),
      errors,
      isIncomplete: results.length < kept.length,
      isRepeated: results.some(({ isRepeated }) => isRepeated),
    };
  }

  /**
   * Retries a read until it fails or its replies cover each slot exactly once. Resolves to null if some slots
   * are unavailable.
   */
  read(
    calls: readonly Call[],
    origin: Origin = THIS_NODE,
    limit?: GatheredReplies,
  ): Promise<OwnerReplies | null> {
    return this.repeat(
      () => this.run(calls, origin, limit),
      ({ errors, slots }) => errors.length > 0 || coversOnce(slots),
    );
  }

  /** Like {@link retry}, but resolves to null if a shard is unavailable or the timeout expires. */
  async repeat(
    attempt: () => Promise<OwnerReplies>,
    isFinal: (result: OwnerReplies) => boolean,
  ): Promise<OwnerReplies | null> {
    const result = await this.retry(attempt, (each) => each.isIncomplete || isFinal(each));
    return !result.isIncomplete && isFinal(result) ? result : null;
  }

  /**
   * Resolves to the first result that satisfies `isFinal` or, after the timeout, to the last one. The pause
   * between attempts doubles up to `pauseMsMax`, and ends early if the slot map changes.
   */
  async retry<Result>(
    attempt: () => Promise<Result>,
    isFinal: (result: Result) => boolean,
    pauseMsMax: number = CUTOVER_CHECK_MS,
  ): Promise<Result> {
    const { clock } = this.#node;
    const until = clock.monotonic() + LEADER_WAIT_MS;
    for (let ms = CUTOVER_CHECK_MS; ; ms = Math.min(2 * ms, pauseMsMax)) {
      const result = await attempt();
      if (isFinal(result)) return result;
      await this.#remoteShards.changed.next(ms);
      if (clock.monotonic() >= until) return result;
    }
  }
}
