/** Sends the requests of the workload to real nodes that run with `--proxy`, over RESP or HTTP. */
import { setTimeout as sleep } from 'node:timers/promises';
import { type NodeProcess, urlOf } from '../../support/nodes/cluster.ts';
import { RETRYABLE_ERRORS } from '../../support/nodes/cluster-client.ts';
import type { Random } from '../../sim/random.ts';
import { ReplyError, RespClient, type WireReply } from '../../support/resp-client.ts';
import type { Args, Connection, Outcome, Request } from './environment.ts';

const TIMEOUT_MS = 30_000;
/** The share of RESP connections that are closed after a use, so that restarted nodes get clients again. */
const CLOSED_SHARE = 0.02;
const RECONNECT_MS = 20;
/** Statuses of requests that were not run. */
const REJECTED_STATUSES = [429, 503, 507];

const REJECTED: Outcome = { kind: 'rejected' };
const UNKNOWN: Outcome = { kind: 'unknown' };

/** A pool of connections. Each call uses one of them, so all clients can share one instance. */
export class Proxies implements Connection {
  readonly #nodes: readonly NodeProcess[];
  readonly #random: Random;
  readonly #idle: RespClient[] = [];

  constructor(nodes: readonly NodeProcess[], random: Random) {
    this.#nodes = nodes;
    this.#random = random;
  }

  async send(requests: readonly Request[]): Promise<Outcome[]> {
    const [first] = requests as [Request];
    const { identity, conditions } = first;
    if (conditions !== undefined || (identity !== undefined && 'key' in identity))
      return [await this.#post(first)];
    const client = await this.#acquire();
    const outcomes = await exchange(client, requests, false);
    // A connection stays in its session.
    if (identity !== undefined) client.close();
    this.#release(client);
    return outcomes;
  }

  async watching(
    keys: Args,
    read: Request,
    write: (replies: readonly unknown[]) => Request,
  ): Promise<Outcome> {
    const client = await this.#acquire();
    const [watched, seen] = await exchange(client, [{ commands: [['watch', ...keys]] }, read], false);
    if (watched?.kind !== 'committed' || seen?.kind !== 'committed') return (client.close(), REJECTED);
    const [outcome] = await exchange(client, [write(seen.replies)], true);
    this.#release(client);
    return outcome!;
  }

  close(): void {
    for (const client of this.#idle.splice(0)) client.close();
  }

  async #acquire(): Promise<RespClient> {
    for (; ; await sleep(RECONNECT_MS)) {
      const client =
        this.#idle.shift() ?? (await RespClient.connect(this.#random.pick(this.#nodes)).catch(() => null));
      if (client?.closed === false) return client;
    }
  }

  #release(client: RespClient): void {
    if (client.closed || this.#random.chance(CLOSED_SHARE)) client.close();
    else this.#idle.push(client);
  }

  async #post({ commands, conditions = [], identity }: Request): Promise<Outcome> {
    const key = identity !== undefined && 'key' in identity ? { 'idempotency-key': identity.key } : {};
    const body = JSON.stringify({ if: conditions, then: commands });
    const response = await fetch(`${urlOf(this.#random.pick(this.#nodes))}/v1/transaction`, {
      method: 'POST',
      headers: { 'content-type': 'application/json', ...key },
      body,
      signal: AbortSignal.timeout(TIMEOUT_MS),
    }).catch(() => null);
    const text = await response?.text().catch(() => undefined);
    if (response === null || text === undefined || response.status === 504) return UNKNOWN;
    if (REJECTED_STATUSES.includes(response.status)) return REJECTED;
    if (!response.ok || text.includes('"error"')) throw new Error(`${body} got the response ${text}`);
    const { succeeded, results, versions } = JSON.parse(text) as {
      succeeded: boolean;
      results: unknown[];
      versions: number[];
    };
    return succeeded ? { kind: 'committed', replies: results, versions } : { kind: 'unmet' };
  }
}

/** Sends the requests as one pipeline. */
async function exchange(
  client: RespClient,
  requests: readonly Request[],
  isWatched: boolean,
): Promise<Outcome[]> {
  const lines: Args[] = [];
  const places = requests.map(({ commands, database, identity }) => {
    const isTransaction = isWatched || commands.length > 1;
    const from = lines.length;
    if (identity !== undefined && 'session' in identity)
      lines.push(['kvorum.session', 'resume', String(identity.session), String(identity.sequence)]);
    if (database !== undefined) lines.push(['select', String(database)]);
    const to = lines.push(...(isTransaction ? [['multi'], ...commands, ['exec']] : commands));
    if (database !== undefined) lines.push(['select', '0']);
    return { from, to, isTransaction };
  });
  const replies = await client.send(lines, TIMEOUT_MS).catch(() => null);
  return places.map(({ from, to, isTransaction }) =>
    replies === null ? UNKNOWN : outcomeOf(lines.slice(from, to), replies.slice(from, to), isTransaction),
  );
}

function outcomeOf(lines: readonly Args[], replies: readonly WireReply[], isTransaction: boolean): Outcome {
  const last = replies.at(-1) ?? null;
  const error = (replies as readonly unknown[]).flat().find((reply) => reply instanceof ReplyError);
  if (error === undefined) {
    if (!isTransaction) return { kind: 'committed', replies: [last] };
    return last === null ? { kind: 'unmet' } : { kind: 'committed', replies: last as WireReply[] };
  }
  if (last instanceof ReplyError && last.code === 'UNKNOWN') return UNKNOWN;
  if (last instanceof ReplyError && RETRYABLE_ERRORS.has(error.code)) return REJECTED;
  throw new Error(`${JSON.stringify(lines)} got the replies ${JSON.stringify(replies)}`);
}
