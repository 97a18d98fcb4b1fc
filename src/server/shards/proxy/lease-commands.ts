/**
 * Runs the commands about leases and locks that name no key, and therefore involve several shards.
 *
 * GRANT, REVOKE and KILL run in the first shard, and then wait briefly for the other shards.
 */
import type { Call } from '../../../store/command.ts';
import { leaseCountsCommand } from '../../../store/commands/shards.ts';
import { replyStrings } from '../../../store/reply.ts';
import { NOT_LEADER, type Outcome, REPLIED, replyWithError } from '../../engine/outcome.ts';
import type { CommandRequest } from '../../engine/request.ts';
import type { LeaseSync } from './lease-sync.ts';
import { type Scalars, scalarsOf, writeBufferedReply } from './replies.ts';
import type { ShardClient } from './shard-client.ts';
import type { SlotOwners } from './slot-owners.ts';

/** Runs a command and writes its reply, unless a shard is unavailable. */
type Handler = (request: CommandRequest) => Promise<Outcome>;

/** The number of fields in the description of a lease. The first is its id, and the last two are counts. */
const LEASE_FIELDS = 6;

/** Returns the value of the last COUNT option. Every option from `from` on has one value. */
function countIn({ args }: Call, from: number): number {
  const at = args.findLastIndex(
    (arg, i) => i >= from && (i - from) % 2 === 0 && arg.toLowerCase() === 'count',
  );
  return at === -1 ? Infinity : Number(args[at + 1]);
}

export class LeaseCommands {
  readonly #shardClient: ShardClient;
  readonly #owners: SlotOwners;
  readonly #sync: LeaseSync;

  constructor(shardClient: ShardClient, owners: SlotOwners, sync: LeaseSync) {
    this.#shardClient = shardClient;
    this.#owners = owners;
    this.#sync = sync;
  }

  /** Renewals have no handler: they involve only the first shard, and are sent there in batches. */
  of(name: string): Handler | undefined {
    switch (name) {
      case 'kvorum.lease|grant':
      case 'kvorum.lease|revoke':
      case 'kvorum.lease|kill':
        return (request) => this.#change(request);
      case 'kvorum.lease|info':
      case 'kvorum.lease|list':
        return (request) => this.#describe(request);
      case 'kvorum.lease|keys':
        return (request) => this.#listNames(request, 3);
      case 'kvorum.locks':
        return (request) => this.#listNames(request, 1);
      case 'kvorum.advance':
        return (request) => this.#advance(request);
      default:
        return undefined;
    }
  }

  async #change(request: CommandRequest): Promise<Outcome> {
    const kept = await this.#shardClient.fetch(request, () => this.#owners.first);
    if (kept === null) return NOT_LEADER;
    if (!kept.failed) await this.#sync.awaitAllShards();
    return writeBufferedReply(kept, request.client);
  }

  /** Replies with the first shard's description of the leases, and the keys and locks of all shards. */
  async #describe(request: CommandRequest): Promise<Outcome> {
    const { client, command } = request;
    const kept = await this.#shardClient.fetch(request, () => this.#owners.first);
    if (kept === null) return NOT_LEADER;
    const fields = scalarsOf(kept);
    if (typeof fields === 'string' || fields.length === 0) return writeBufferedReply(kept, client);
    const leases: Scalars[] = [];
    for (let at = 0; at < fields.length; at += 2 * LEASE_FIELDS)
      leases.push(fields.slice(at, at + 2 * LEASE_FIELDS));
    const args = [leaseCountsCommand.name, ...leases.map(([, id]) => String(id))];
    const counts = await this.#owners.read([{ command: leaseCountsCommand, args }]);
    if (counts === null) return NOT_LEADER;
    const { reply } = client;
    if (counts.errors[0] !== undefined) return replyWithError(reply, counts.errors[0]);
    const total = (at: number): number => counts.replies.reduce((sum, each) => sum + Number(each[at]), 0);
    if (command.name === 'kvorum.lease|list') reply.array(leases.length);
    for (const [at, lease] of leases.entries()) {
      reply.map(LEASE_FIELDS);
      for (const scalar of [...lease.slice(0, -4), 'keys', total(2 * at), 'locks', total(2 * at + 1)]) {
        if (typeof scalar === 'number') reply.integer(scalar);
        else reply.bulk(scalar);
      }
    }
    return REPLIED;
  }

  /** Merges the sorted names from all shards. `optionsAt`: the position of the first option. */
  async #listNames(request: CommandRequest, optionsAt: number): Promise<Outcome> {
    const { client, command, args } = request;
    const result = await this.#owners.read([{ command, args }], request);
    if (result === null) return NOT_LEADER;
    if (result.errors[0] !== undefined) client.reply.error(result.errors[0]);
    else
      replyStrings(
        client.reply,
        result.replies.flat().map(String).sort().slice(0, countIn(request, optionsAt)),
      );
    return REPLIED;
  }

  /**
   * Succeeds once the replies cover all slots. From then on, migrations carry the write number along with the
   * slots. The command can safely run again, so it is sent without its idempotency key.
   */
  async #advance(request: CommandRequest): Promise<Outcome> {
    const { client, command, args } = request;
    const result = await this.#owners.read([{ command, args }], { client, once: null });
    if (result === null) return NOT_LEADER;
    if (result.errors[0] !== undefined) client.reply.error(result.errors[0]);
    else client.reply.integer(Math.max(...result.replies.flat().map(Number)));
    return REPLIED;
  }
}
