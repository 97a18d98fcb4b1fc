/**
 * ACL LOG: the requests that this node has denied, newest first. Repeated denials share one entry, which
 * counts them.
 */
import { heapBytes } from '../../memory/heap.ts';
import type { Denial } from '../../store/acl/permissions.ts';
import type { CommandSpec } from '../../store/command.ts';
import { startOf } from '../resp/start-of.ts';

/** Setting that limits the length of the log. */
export const ACL_LOG_SETTING = 'acllog-max-len';
const LENGTH_INITIAL = 128;
/** A denial is counted in an existing entry if that is among this many newest entries… */
const COMPARED = 10;
/** …and not older than this, in ms. */
const GROUPED_MS = 60_000;
/**
 * Names are truncated to this many bytes: keys may be long, and so may user names from unauthenticated
 * clients.
 */
const NAME_BYTES_MAX = 1024;
const CLIENT_BYTES_MAX = 2048;
/** An entry takes up to 4 KiB, and the log at most a 64th of the heap, regardless of `acllog-max-len`. */
const LENGTH_MAX: number = Math.floor(heapBytes() / 64 / 4096);

export interface DeniedRequest {
  readonly reason: Denial['reason'] | 'auth';
  readonly context: 'toplevel' | 'multi' | 'lua';
  /** The command, the key or the channel. */
  readonly object: string;
  readonly user: string;
  /** In the format of CLIENT LIST. */
  readonly client: string;
}

/** Returns the entry for a denied request, without the `client` field. */
export function deniedRequestOf(
  { reason, position }: Denial,
  command: CommandSpec,
  args: readonly string[],
  user: string,
  inTransaction: boolean,
): Omit<DeniedRequest, 'client'> {
  const object = reason === 'command' ? command.name : (args[position] ?? '');
  return { reason, context: inTransaction ? 'multi' : 'toplevel', object, user };
}

export interface AclLogEntry extends DeniedRequest {
  count: number;
  /** Time of the last denial, in ms of the monotonic clock. */
  at: number;
  /** Time of the first denial, in ms of the monotonic clock. */
  readonly createdAt: number;
  readonly id: number;
}

export class AclLog {
  /** Denials since the statistics were reset, including those that have left the log. */
  readonly totals: Map<DeniedRequest['reason'], number> = new Map();
  readonly #limit: () => string | undefined;
  #entries: AclLogEntry[] = [];
  #nextId = 0;

  /** `limit`: returns the value of {@link ACL_LOG_SETTING}. */
  constructor(limit: () => string | undefined) {
    this.#limit = limit;
  }

  /** Newest first. */
  get entries(): readonly AclLogEntry[] {
    return this.#entries;
  }

  /** `now`: ms of the monotonic clock. */
  add(denied: DeniedRequest, now: number): void {
    this.totals.set(denied.reason, (this.totals.get(denied.reason) ?? 0) + 1);
    const object = startOf(denied.object, NAME_BYTES_MAX);
    const user = startOf(denied.user, NAME_BYTES_MAX);
    const same = this.#entries
      .slice(0, COMPARED)
      .find(
        (entry) =>
          entry.reason === denied.reason &&
          entry.context === denied.context &&
          entry.object === object &&
          entry.user === user &&
          now - entry.at <= GROUPED_MS,
      );
    const client = startOf(denied.client, CLIENT_BYTES_MAX);
    const { id, createdAt, count } = same ?? { id: this.#nextId++, createdAt: now, count: 0 };
    const entry = { ...denied, object, user, client, id, createdAt, count: count + 1, at: now };
    const length = Math.min(LENGTH_MAX, Number(this.#limit() ?? LENGTH_INITIAL));
    this.#entries = [entry, ...this.#entries.filter((other) => other !== same)].slice(0, length);
  }

  clear(): void {
    this.#entries = [];
  }
}
