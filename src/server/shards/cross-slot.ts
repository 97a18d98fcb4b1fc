/**
 * Counts the requests that use keys of several slots. One shard runs them, and several can't: so an operator
 * learns beforehand which clients would break.
 */
import type { SlotFinder } from '../../store/slots/keys.ts';

const KINDS_MAX = 128;
const KEY_BYTES_MAX = 128;

/** Who has sent a request. */
export interface Sender {
  readonly userName?: string | undefined;
  readonly libraryName?: string;
  readonly remoteAddress?: string;
}

/** The requests with one command, user, library and host. */
export interface CrossSlotKind {
  readonly command: string;
  readonly user: string;
  readonly library: string;
  readonly host: string;
  count: number;
  /** Of the last request: two of its keys, and its time in ms since 1970. */
  keys: readonly [string, string];
  lastAt: number;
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
  readonly redirected: readonly Redirected[];
  /** Hosts that have asked for the map of slots. Clients of other hosts may not follow a redirect. */
  readonly askers: readonly string[];
}

export class CrossSlotCounts {
  total = 0;
  /** When it is full, the one that was seen last comes last. */
  readonly #kinds = new Map<string, CrossSlotKind>();
  /** Hosts from which a client has asked for the map of slots. */
  readonly #askers = new Set<string>();

  count(
    command: string,
    sender: Sender,
    { first, other }: Pick<SlotFinder, 'first' | 'other'>,
    now: number,
  ): void {
    const { userName: user = '', libraryName: library = '' } = sender;
    const host = hostOf(sender);
    const name = `${command} ${user} ${library} ${host}`;
    const kind = this.#kinds.get(name) ?? {
      command,
      user,
      library,
      host,
      count: 0,
      keys: ['', ''],
      lastAt: 0,
    };
    kind.count++;
    kind.keys = [first.slice(0, KEY_BYTES_MAX), other.slice(0, KEY_BYTES_MAX)];
    kind.lastAt = now;
    this.total++;
    if (this.#kinds.size === KINDS_MAX)
      this.#kinds.delete(this.#kinds.has(name) ? name : (this.#kinds.keys().next().value ?? ''));
    this.#kinds.set(name, kind);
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
      redirected: [...plain.values()],
      askers: [...this.#askers],
    };
  }
}

function hostOf({ remoteAddress = '' }: Sender): string {
  return remoteAddress.slice(0, Math.max(0, remoteAddress.lastIndexOf(':')));
}
