/**
 * The backend for a cluster, over its HTTP API.
 *
 * ```
 * commands ─▶ shared-requests.ts (first attempt) ───────────┐
 * retries, transactions, listing ─▶ attempts.ts ────────────┤
 * lease-service.ts (single attempts) ───────────────────────┼─▶ nodes.ts (failover) ─▶ http.ts
 * events.ts ─▶ ../watch.ts (resumes; watch-connections.ts) ─┘
 * ```
 */
import type { Range } from '../../common/range.ts';
import type { Value } from '../../common/value.ts';
import type { Target } from '../../common/watch.ts';
import { messageOf, StoreError } from '../../files/errors.ts';
import type {
  Backend,
  Command,
  ListItem,
  RequestOptions,
  TransactionRequest,
  TransactionResult,
  WatchEvent,
  WatchRequest,
} from '../backend.ts';
import type { LeaseService } from '../coordination/service.ts';
import { typed, hasCode, replyCodeOf, UNREACHABLE_ADVICE } from '../errors.ts';
import type { ConnectionsByAddress } from '../watch.ts';
import { watchEvents } from './events.ts';
import type { ClusterOptions } from './http.ts';
import { HttpLeaseService } from './lease-service.ts';
import { Nodes } from './nodes.ts';
import { PROBLEMS, Requests, unknownOutcome } from './requests.ts';
import { SharedRequests } from './shared-requests.ts';
import { fromJson, type JsonBytes, type JsonReply, nameOf, percentEncoded, toJson, valueOf } from './wire.ts';
import { realClock } from '../../time/real-clock.ts';

const PAGE_KEYS = 1000;
const MODES = { commit: 'atomic', preview: 'preview', read: undefined } as const;

export interface ClusterSettings extends ClusterOptions {
  readonly database: number;
  readonly timeout: number;
}

interface Page {
  readonly items: readonly { key: JsonBytes; type: string; value?: JsonBytes | null }[];
  readonly next: string | null;
}

/** Resolves when a node has accepted the user and the database. */
export async function openCluster(
  settings: ClusterSettings,
  signal: AbortSignal | undefined,
): Promise<Backend> {
  const nodes = new Nodes(settings);
  const backend = new ClusterBackend(new Requests(nodes, settings.database, settings.timeout), settings);
  const letExit = realClock.keepAlive();
  try {
    signal?.throwIfAborted();
    await nodes.findLeader();
    await backend.command(['PING'], { signal });
  } catch (error) {
    if (replyCodeOf(error) === 'NOPERM') return backend;
    nodes.close();
    throw withAdvice(error, nodes);
  } finally {
    letExit();
  }
  return backend;
}

/** The first request usually fails because of a wrong address or login. */
function withAdvice(error: unknown, nodes: Nodes): unknown {
  if (hasCode(error, 'NOAUTH')) return new StoreError('NOAUTH', `connect: ${messageOf(typed(error))}`);
  if (hasCode(error, 'UNAVAILABLE'))
    return new StoreError(
      'UNAVAILABLE',
      `connect: no node is available (${nodes.failures}); ${UNREACHABLE_ADVICE}`,
      error,
    );
  return error;
}

class ClusterBackend implements Backend {
  readonly leases: LeaseService;
  readonly #requests: Requests;
  readonly #shared: SharedRequests;
  readonly #settings: ClusterSettings;
  readonly #watchConnections: ConnectionsByAddress = new Map();

  constructor(requests: Requests, settings: ClusterSettings) {
    this.#requests = requests;
    this.#shared = new SharedRequests(requests);
    this.#settings = settings;
    this.leases = new HttpLeaseService(requests);
  }

  command(args: Command, options: RequestOptions = {}): Promise<Value> {
    return this.#shared.command(args, options);
  }

  async transaction(request: TransactionRequest): Promise<TransactionResult | null> {
    const { mode, guard, conditions = [], versionsOf = [], commands, strings = 'stored', signal } = request;
    const guards = guard === undefined ? [] : [['KVORUM.GUARD', guard.lock, String(guard.token)]];
    const all = [...guards, ...versionsOf.map((key) => ['KVORUM.VERSION', key]), ...commands];
    const post = this.#requests.post('/v1/transaction', {
      mode: MODES[mode],
      if: conditions.map((each) =>
        'value' in each
          ? { key: toJson(each.key), value: toJson(each.value) }
          : { ...each, key: toJson(each.key) },
      ),
      // oxlint-disable-next-line unicorn/no-thenable -- no function, so `await` leaves it alone
      then: all.map((args) => args.map(toJson)),
    });
    const name = 'transaction';
    const body = await this.#requests
      .run(post, { name, isWrite: mode === 'commit', signal })
      .catch((error: unknown) => {
        // The lost reply would have told whether the commands were committed.
        throw hasCode(error, 'APPLIED') ? unknownOutcome(name, 'its reply was lost', error) : error;
      });
    const { succeeded, results } = body as { succeeded: boolean; results: readonly JsonReply[] };
    if (!succeeded) return null;
    const first = all.length - commands.length;
    return {
      versions: results.slice(guards.length, first).map((json) => {
        const reply = valueOf(json, name, 'stored');
        return reply instanceof Map ? Number(reply.get('version')) : 0;
      }),
      replies: commands.map((args, at) => valueOf(results[first + at] ?? null, nameOf(args), strings)),
    };
  }

  async *list(range: Range, values: boolean): AsyncGenerator<readonly ListItem[]> {
    let { to } = range;
    try {
      for await (const page of this.#pages(range, values)) {
        to = page.at(-1)?.key ?? to;
        yield page;
      }
    } catch (error) {
      if (!range.reverse || !(hasCode(error, 'INVALID_ARGUMENT') || replyCodeOf(error) === 'version'))
        throw error;
      // A node of the previous release lists keys only in ascending order.
      const pages: ListItem[][] = [];
      for await (const page of this.#pages({ ...range, to, reverse: false, limit: Infinity }, values))
        pages.push(page.toReversed());
      yield* pages.toReversed();
    }
  }

  async *#pages({ from, to, reverse, limit }: Range, values: boolean): AsyncGenerator<ListItem[]> {
    const bounds = [`gte=${percentEncoded(from)}`, ...(to === null ? [] : [`lt=${percentEncoded(to)}`])];
    if (reverse) bounds.push('reverse=true');
    let size = Math.max(1, Math.min(limit, PAGE_KEYS));
    // With a cursor, even an empty one, a node that is sorting its keys responds before the timeout.
    for (let cursor = 'cursor='; ; size = Math.min(4 * size, PAGE_KEYS)) {
      const path = this.#requests.path('/v1/kv', ...bounds, `values=${values}`, `limit=${size}`, cursor);
      const page = (await this.#requests.run(
        { method: 'GET', path },
        { name: 'list', isWrite: false },
      )) as Page;
      const items: ListItem[] = [];
      for (const { key: name, type, value: shown = null } of page.items) {
        const key = fromJson(name);
        if (!values) items.push({ key, value: null });
        else if (type === 'string') {
          const value = shown === null ? await this.#longString(key) : fromJson(shown);
          if (value !== null) items.push({ key, value });
        }
      }
      yield items;
      if (page.next === null) return;
      cursor = `cursor=${encodeURIComponent(page.next)}`;
    }
  }

  /** Reads a value that a page or an event has omitted; null if the key is not a string by now. */
  async #longString(key: string, signal?: AbortSignal): Promise<string | null> {
    try {
      return (await this.command(['GET', key], { signal })) as string | null;
    } catch (error) {
      if (replyCodeOf(error) === 'WRONGTYPE') return null;
      throw error;
    }
  }

  async clear(prefix: string): Promise<void> {
    if (prefix === '') return void (await this.command(['FLUSHDB']));
    const path = this.#requests.path('/v1/kv', `prefix=${percentEncoded(prefix)}`);
    try {
      await this.#requests.run(
        { method: 'DELETE', path, headers: PROBLEMS },
        { name: 'clear', isWrite: true, isSlow: true },
      );
    } catch (error) {
      // Many keys are deleted in steps, and a failure may follow the first.
      throw hasCode(error, 'UNAVAILABLE')
        ? unknownOutcome('clear', (error as StoreError).message, error)
        : error;
    }
  }

  watch(target: Target, request: WatchRequest): Promise<AsyncIterable<WatchEvent>> {
    return watchEvents(this.#settings, this.#watchConnections, target, request, (key) =>
      this.#longString(key, request.signal),
    );
  }

  async close(): Promise<void> {
    this.#requests.nodes.close();
  }
}
