/** Fan-out commands: those that run in more than one shard, or whose effect must reach all shards. */
import { changesCommon, type DataCommand } from '../../../store/command.ts';
import { fnv1a } from '../../../store/base/fnv.ts';
import { cursorAt, END_POSITION, positionAt, positionOf } from '../../../store/keyspace/scan-order.ts';
import type { ReplyWriter } from '../../../store/reply.ts';
import { isKeylessLeaseCommand } from '../../../store/scope.ts';
import { ALL_SLOTS, joined, without } from '../../../store/slots/ranges.ts';
import { mayBeStale } from '../../engine/gate.ts';
import { NOT_LEADER, type Outcome, replied, replyWithError } from '../../engine/outcome.ts';
import type { CommandRequest } from '../../engine/request.ts';
import { ERRORS, errorText, errorCodeOf } from '../../errors.ts';
import { existingLibraryOf, LIBRARY_NOT_FOUND } from '../../../store/commands/functions.ts';
import { GatheredReplies } from '../../transactions/gathered-replies.ts';
import { elementsOf, scalarOf, ZERO } from '../../transactions/split-replies.ts';
import type { CommonTables } from '../map/common.ts';
import type { ShardReply } from './buffered-reply.ts';
import type { LeaseCommands } from './lease-commands.ts';
import type { ShardClient } from './shard-client.ts';
import { orNull, readIndexRound, type ShardNode } from '../node.ts';
import type { Outages } from '../map/outages.ts';
import { forEachScalar, writeBufferedReply, scalarsOf } from './replies.ts';
import type { ScriptCopier } from './script-copier.ts';
import type { Sessions } from './sessions.ts';
import type { OwnerReplies, SlotOwners } from './slot-owners.ts';
import { invariant } from '../../../store/base/invariant.ts';

/** Runs a fan-out command and writes its reply, unless a shard is unavailable. */
export type FanOutHandler = (request: CommandRequest) => Promise<Outcome>;

/** This is not an -UNKNOWN error, because clients would retry that forever with the same idempotency key. */
const FLUSH_INCOMPLETE =
  'ERR this flush has run, but may have missed some slots; send it with a new idempotency key or sequence number';

/** Merges the replies of all shards into one. */
type Combine = (result: OwnerReplies, reply: ReplyWriter) => void;

/**
 * Writes the keys of the shards' arrays that `includes` accepts. They are decoded one at a time, because the
 * names of all shards may not fit into one node's heap.
 */
function replyKeys(
  arrays: readonly Uint8Array[],
  reply: ReplyWriter,
  includes: (key: string) => boolean,
): void {
  const forEachKey = (visit: (key: string) => void): void => {
    for (const array of arrays) forEachScalar(array, (key) => includes(String(key)) && visit(String(key)));
  };
  let count = 0;
  forEachKey(() => count++);
  reply.array(count);
  forEachKey((key) => reply.bulk(key));
}

/**
 * A key has the same scan position in every shard. All shards can therefore share one cursor, and a key that
 * migrates during the scan is not missed.
 */
const combineScans: Combine = ({ encoded }, reply) => {
  const parts = encoded.map(elementsOf);
  const next = Math.min(
    ...parts.map(([cursor = ZERO]) => positionAt(Number(scalarOf(cursor))) || END_POSITION),
  );
  reply.array(2);
  reply.bulk(String(cursorAt(next)));
  replyKeys(
    parts.flatMap((elements) => elements.slice(1)),
    reply,
    (key) => positionOf(fnv1a(key)) < next,
  );
};

const COMBINE_READS: Readonly<Record<NonNullable<DataCommand['merge']>, Combine>> = {
  count: ({ replies }, reply) => reply.integer(replies.reduce((sum, [size]) => sum + Number(size), 0)),
  keys: ({ encoded }, reply) => replyKeys(encoded, reply, () => true),
  scan: combineScans,
  anyKey: ({ replies }, reply) => {
    const keys = replies.flat().filter((key) => typeof key === 'string');
    reply.bulk(keys[Math.floor(Math.random() * keys.length)] ?? null);
  },
};

export interface FanOutParts {
  readonly outages: Outages;
  readonly shardClient: ShardClient;
  readonly owners: SlotOwners;
  readonly common: CommonTables;
  readonly sessions: Sessions;
  readonly scripts: ScriptCopier;
  readonly leases: LeaseCommands;
}

function coversAllSlots({ slots }: OwnerReplies): boolean {
  return without(ALL_SLOTS, joined(slots)).length === 0;
}

export class FanOutCommands {
  readonly #node: ShardNode;
  readonly #parts: FanOutParts;

  constructor(node: ShardNode, parts: FanOutParts) {
    this.#node = node;
    this.#parts = parts;
  }

  /**
   * Returns the fan-out handler for a request, if it needs one. `isProxied`: whether the client treats the
   * cluster as a single server.
   */
  of({ command }: CommandRequest, isProxied: boolean): FanOutHandler | undefined {
    const { name, keys, write, scope } = command;
    if (isKeylessLeaseCommand(command))
      return mayBeStale(this.#node.store.shard, this.#node.clusterId)
        ? undefined
        : this.#parts.leases.of(name);
    if (scope === 'cursor' || (isProxied && scope === 'allKeys'))
      return write ? this.#flush : this.#readAllKeys;
    if (keys.first !== 0) return undefined;
    if (changesCommon(command)) return (request) => this.#changeCommon(request, isProxied);
    if (name === 'kvorum.session|open') return (request) => this.#parts.sessions.open(request);
    // For a proxied client, one shard's reply is enough: the proxy copies scripts between shards on demand.
    if (isProxied && command.scriptBy === 'sha') return undefined;
    return scope === 'everyShard' ? (request) => this.#broadcast(request, isProxied) : undefined;
  }

  /**
   * Changes the common tables in the first shard, and replies once all shards have the change. After the
   * reply, a removed password is therefore rejected everywhere.
   */
  async #changeCommon(request: CommandRequest, isProxied: boolean): Promise<Outcome> {
    const { shardClient, owners, common } = this.#parts;
    const kept = await shardClient.fetch(request, () => owners.first);
    if (kept === null) return NOT_LEADER;
    const { reply } = request.client;
    // A cluster client sends FUNCTION LOAD and DELETE to every shard. All but the first of those requests
    // find the change already made, which must not be reported as an error.
    const error = kept.failed && !isProxied ? scalarsOf(kept) : null;
    const isDeleted = error === LIBRARY_NOT_FOUND;
    const loaded = typeof error === 'string' ? existingLibraryOf(error) : undefined;
    const late = kept.failed && !isDeleted && loaded === undefined ? [] : await common.awaitAllShards();
    if (loaded !== undefined) await orNull(readIndexRound(this.#node));
    if (late.length > 0) reply.error(errorText(ERRORS.shardsLate, { shards: late.join(', ') }));
    else if (isDeleted) reply.ok();
    else if (loaded !== undefined && this.#node.store.meta.get('libraries', loaded) === request.args.at(-1))
      reply.bulk(loaded);
    else return writeBufferedReply(kept, request.client);
    return replied(kept.isRepeated);
  }

  /** Runs the command in every shard, except for shards that are down and own no slots. */
  async #broadcast(request: CommandRequest, isProxied: boolean): Promise<Outcome> {
    const { shardClient, owners, outages, scripts } = this.#parts;
    const { client, command } = request;
    const names = owners.namesWithSpares;
    // A proxy copies the script to the shards that have missed it.
    const isOneEnough = isProxied && command.scriptBy === 'body';
    if (!isOneEnough && names.some((name) => outages.isDownPastTimeout(name))) return NOT_LEADER;
    const kept = await Promise.all(names.map((name) => shardClient.fetch(request, () => name)));
    if (command.name === 'script|flush') scripts.reset();
    const replies = kept.filter((each) => each !== null);
    const missing = owners.names.filter((name) => kept[names.indexOf(name)] === null);
    if (replies.length === 0 || (missing.length > 0 && !command.write)) return NOT_LEADER;
    const all = replies.map(scalarsOf);
    const failed = replies.find((each) => each.failed);
    if (missing.length > 0 && !isOneEnough && failed === undefined)
      client.reply.error(errorText(ERRORS.shardsMissed, { shards: missing.join(', ') }));
    else if (command.scriptBy === 'sha' && failed === undefined) {
      client.reply.array(request.args.length - 2);
      request.args
        .slice(2)
        .forEach((_sha, at) => client.reply.integer(all.every((each) => each[at] === 1) ? 1 : 0));
    } else {
      // For KVORUM.SESSION INFO, use the reply of the shard that has seen the highest sequence number.
      const nextOf = (each: ShardReply): number => Number(all[replies.indexOf(each)]?.[3] ?? 0);
      return writeBufferedReply(
        failed ?? replies.reduce((best, each) => (nextOf(each) > nextOf(best) ? each : best)),
        client,
      );
    }
    return replied(replies.some(({ isRepeated }) => isRepeated));
  }

  readonly #readAllKeys: FanOutHandler = async (request) => {
    const { client, command, args } = request;
    const limit = new GatheredReplies(this.#node.memory, client);
    const result = await this.#parts.owners.read([{ command, args }], request, limit);
    limit.releaseSoon(this.#node.clock);
    if (result === null) return NOT_LEADER;
    if (result.errors[0] !== undefined) return replyWithError(client.reply, result.errors[0]);
    invariant(command.merge !== undefined, `the row of ${command.name} has no merge`);
    COMBINE_READS[command.merge](result, client.reply);
    return replied(false, limit.totalBytes);
  };

  /**
   * Starts only if all slots are available, and succeeds only if the replies cover all slots. A shard that
   * already knows the idempotency key of a flush repeats the original reply, including the slots that were
   * flushed then. That reply may come from another shard, because migrations copy idempotency records.
   */
  readonly #flush: FanOutHandler = async (request) => {
    const { owners } = this.#parts;
    const { client, command, args, once } = request;
    if ((await owners.read([])) === null) return NOT_LEADER;
    // A gateway's client has chosen no id, so it cannot send the flush again with another.
    const isLinked = once?.kind === 'link';
    let rounds = 0;
    const result = await owners.repeat(
      () => owners.run([{ command, args }], rounds++ === 0 ? request : { ...request, once: null }),
      (each) =>
        (isLinked ? each.isRepeated : once !== null) || each.errors.length > 0 || coversAllSlots(each),
    );
    const [error] = result?.errors ?? [];
    const code = errorCodeOf(error ?? '');
    if (result !== null && error === undefined && coversAllSlots(result)) client.reply.ok();
    else if (result !== null && (error === undefined || code === 'APPLIED'))
      client.reply.error(FLUSH_INCOMPLETE);
    else if (
      error !== undefined &&
      (result?.replies.length === 0 ||
        (isLinked && code === 'UNKNOWN') ||
        ['NOSESSION', 'KEYREUSED', 'HORIZON'].includes(code))
    )
      client.reply.error(error);
    else client.reply.error(errorText(ERRORS.shardsUnflushed));
    return replied(result?.isRepeated === true);
  };
}
