/**
 * Counts the requests that one shard runs and several can't, mostly those with keys of several slots. So an
 * operator learns beforehand which clients would break.
 */
import type { SlotFinder } from '../../store/slots/keys.ts';
import type { Request } from '../engine/request.ts';
import { type Unsupported, unsupportedInTransaction } from './unsupported.ts';

const KINDS_MAX = 128;
const KEY_BYTES_MAX = 128;

/** Who has sent a request. */
export interface Sender {
  readonly userName?: string | undefined;
  readonly libraryName?: string;
  readonly remoteAddress?: string;
}

/** The requests with one command, user, library and host. */
export interface RequestKind {
  readonly command: string;
  readonly user: string;
  readonly library: string;
  readonly host: string;
  count: number;
  /** In ms since 1970. */
  lastAt: number;
}

export interface CrossSlotKind extends RequestKind {
  /** Two keys of the last request. */
  keys: readonly [string, string];
}

export interface UnsupportedKind extends RequestKind {
  readonly reason: Unsupported;
}

/** Clients of one host and library that get redirects. */
export interface Redirected {
  readonly host: string;
  readonly library: string;
  readonly connections: number;
}

/** Since the start of a node. */
export interface CrossSlotReport {
  readonly total: number;
  readonly kinds: readonly CrossSlotKind[];
  /** Missing in reports of release 0.4.0. */
  readonly unsupported?: readonly UnsupportedKind[];
  readonly redirected: readonly Redirected[];
  /** Hosts that have asked for the map of slots. Clients of other hosts may not follow a redirect. */
  readonly askers: readonly string[];
}

export class CrossSlotCounts {
  total = 0;
  readonly #kinds = new Map<string, CrossSlotKind>();
  readonly #unsupported = new Map<string, UnsupportedKind>();
  /** Hosts from which a client has asked for the map of slots. */
  readonly #askers = new Set<string>();

  count(
    command: string,
    sender: Sender,
    { first, other }: Pick<SlotFinder, 'first' | 'other'>,
    now: number,
  ): void {
    const { userName: user = '', libraryName: library = '' } = sender;
    const keys = [first.slice(0, KEY_BYTES_MAX), other.slice(0, KEY_BYTES_MAX)] as const;
    this.total++;
    tally(this.#kinds, '', { command, user, library, host: hostOf(sender), count: 1, keys, lastAt: now });
  }

  countUnsupported(command: string, reason: Unsupported, sender: Sender, now: number): void {
    const { userName: user = '', libraryName: library = '' } = sender;
    const kind = { command, reason, user, library, host: hostOf(sender), count: 1, lastAt: now };
    tally(this.#unsupported, reason, kind);
  }

  /** Counts the unsupported calls of a request. `isProxied`: the client takes the cluster for one server. */
  inspect(request: Request, sender: Sender, isProxied: boolean, clock: { now(): number }): void {
    if (request.kind === 'command' && request.command.name === 'swapdb')
      this.countUnsupported('swapdb', 'swap', sender, clock.now());
    if (request.kind !== 'transaction') return;
    for (const call of request.calls) {
      const reason = unsupportedInTransaction(call, isProxied);
      if (reason !== null) this.countUnsupported(call.command.name, reason, sender, clock.now());
    }
  }

  /** A cluster client asks on one connection, and works on others. */
  askedForMap(sender: Sender): void {
    if (this.#askers.size === KINDS_MAX * KINDS_MAX) this.#askers.clear();
    this.#askers.add(hostOf(sender));
  }

  /** `connections`: those that use keys and would be redirected. */
  report(connections: Iterable<Sender>): CrossSlotReport {
    const plain = new Map<string, Redirected>();
    for (const sender of connections) {
      const [host, library] = [hostOf(sender), sender.libraryName ?? ''];
      const name = `${host} ${library}`;
      plain.set(name, { host, library, connections: (plain.get(name)?.connections ?? 0) + 1 });
    }
    return {
      total: this.total,
      kinds: [...this.#kinds.values()],
      unsupported: [...this.#unsupported.values()],
      redirected: [...plain.values()],
      askers: [...this.#askers],
    };
  }
}

/** Adds a request to its kind. A full table drops the kind that was seen longest ago. */
function tally<Kind extends RequestKind>(kinds: Map<string, Kind>, detail: string, latest: Kind): void {
  const name = `${latest.command} ${detail} ${latest.user} ${latest.library} ${latest.host}`;
  latest.count += kinds.get(name)?.count ?? 0;
  if (kinds.size === KINDS_MAX) kinds.delete(kinds.has(name) ? name : (kinds.keys().next().value ?? ''));
  kinds.set(name, latest);
}

function hostOf({ remoteAddress = '' }: Sender): string {
  return remoteAddress.slice(0, Math.max(0, remoteAddress.lastIndexOf(':')));
}
