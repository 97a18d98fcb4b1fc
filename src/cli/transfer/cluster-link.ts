/**
 * A connection to a cluster, wherever its leader is. Follows redirects, waits while there is no leader, and
 * sends a command again that certainly was not run. With a session (docs/clients.md) also commands that may
 * have run are sent again, and still run only once.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { CommandError } from '../command-error.ts';
import {
  type Address,
  ADDRESS_REMEDY,
  CONNECT_MS_MAX,
  ConnectionLost,
  nameOf,
  NEEDS_TLS,
} from '../address.ts';
import { bytesOf } from '../repl/words.ts';
import { type Credentials, itemsOf, NodeLink, type Reply, ReplyError } from './node-link.ts';

/** Error codes of commands that were not run, and are worth a retry. `OOM` lasts until an operator acts. */
export const REFUSALS: ReadonlySet<string> = new Set([
  'BUSY',
  'CLUSTERDOWN',
  'LOADING',
  'MASTERDOWN',
  'MOVED',
  'READONLY',
  'TRYAGAIN',
]);
/** Error code of commands that may have run. */
export const UNKNOWN = 'UNKNOWN';
const MOVED = /^MOVED \d+ (.*):(\d+)$/;
const NEXT_IS = /^SEQGAP .*: (\d+) is the next/;
/** Error codes of commands that ran before and whose replies are not kept. */
export const RUN_BEFORE: ReadonlySet<string> = new Set(['APPLIED', 'SEQOLD']);

export const PAUSE_MS = 50;
/** A cluster that accepts nothing for this time is given up. */
export const PATIENCE_MS = 60_000;

type Command = readonly string[];

/** Slots, and the nodes of their shard, the leader first. */
export interface SlotRange {
  readonly first: number;
  readonly last: number;
  readonly nodes: readonly Address[];
}

export class ClusterLink {
  readonly #credentials: Credentials;
  /** Addresses of nodes, the next to try first. */
  #addresses: Address[];
  #node: NodeLink | null = null;
  /** Null without a session, which not every server has. */
  #session: { readonly id: string; next: number } | null = null;
  #lastTrouble = '';
  #shards: readonly Address[] = [];

  private constructor(address: Address, credentials: Credentials) {
    this.#addresses = [address];
    this.#credentials = credentials;
  }

  static async to(address: Address, credentials: Credentials): Promise<ClusterLink> {
    const link = new ClusterLink(address, credentials);
    // Connects at once, so that a wrong address or password is reported before anything is read.
    link.#node = await link.#connect(address).catch((error: unknown) => {
      if (error instanceof ConnectionLost) throw new CommandError(`${error.message}; ${ADDRESS_REMEDY}`);
      throw error;
    });
    return link;
  }

  /** The first node of each shard; none if the server is no cluster. */
  get shards(): readonly Address[] {
    return this.#shards;
  }

  /** The node that answered last. */
  get address(): Address {
    return this.#addresses[0] ?? { host: '', port: 0 };
  }

  /** Asks who has the slots now. */
  async slots(): Promise<SlotRange[] | ReplyError> {
    const [slots] = await this.ask([['CLUSTER', 'SLOTS']]);
    return slots instanceof ReplyError ? slots : rangesIn(slots, this.address);
  }

  /** Counts shards without slots, too. Null if the server does not say. */
  async shardCount(): Promise<number | null> {
    const [shards] = await this.ask([['CLUSTER', 'SHARDS']]);
    return shards instanceof ReplyError ? null : itemsOf(shards).length;
  }

  /** Opens a further connection, which follows no redirect. */
  direct(address: Address = this.address): Promise<NodeLink> {
    return this.#connect(address);
  }

  /** Sends requests that change no data, one after the other. */
  ask(requests: readonly Command[]): Promise<readonly Reply[]> {
    return this.#insist((node) => node.ask(requests));
  }

  /** Runs reads, in one step. */
  async read(requests: readonly Command[]): Promise<readonly Reply[]> {
    return this.#insist(async (node) => {
      const replies = await node.ask(requests.length === 1 ? requests : inTransaction(requests));
      return requests.length === 1 ? replies : executed(replies);
    });
  }

  /** Opens a session: commands that are sent from now on run only once, whatever happens. */
  async openSession(): Promise<void> {
    const [id] = await this.#insist((node) => node.ask([['KVORUM.SESSION', 'OPEN']]));
    if (typeof id === 'number') this.#session = { id: String(id), next: 1 };
  }

  /**
   * Runs commands in order, in one step. Returns the replies; null if the commands ran before and the replies
   * are gone.
   */
  async run(commands: readonly Command[]): Promise<readonly Reply[] | null> {
    const requests = commands.length === 1 ? commands : inTransaction(commands);
    const session = this.#session;
    if (session === null) {
      const replies = await this.#insist((node) => node.ask(requests), false);
      return commands.length === 1 ? replies : executed(replies);
    }
    for (;;) {
      const resume = ['KVORUM.SESSION', 'RESUME', session.id, String(session.next)];
      const replies = (await this.#insist((node) => node.ask([resume, ...requests]))).slice(1);
      const last = replies.at(-1);
      const gap = last instanceof ReplyError ? NEXT_IS.exec(last.text) : null;
      if (gap !== null) {
        // The last request was no write, and has taken no number.
        session.next = Number(gap[1]);
        continue;
      }
      if (last instanceof ReplyError && RUN_BEFORE.has(last.code)) {
        session.next++;
        return null;
      }
      if (!(last instanceof ReplyError && last.code === 'EXECABORT')) session.next++;
      return commands.length === 1 ? replies : executed(replies);
    }
  }

  /** `others`: further sessions to close. */
  async close(others: readonly string[] = []): Promise<void> {
    for (const id of this.#session === null ? others : [this.#session.id, ...others])
      await this.#node?.ask([['KVORUM.SESSION', 'CLOSE', id]]).catch(() => {});
    this.#node?.close();
  }

  /** Asks until the cluster accepts the request. `again`: a request that may have run may be sent again. */
  async #insist(ask: (node: NodeLink) => Promise<readonly Reply[]>, again = true): Promise<readonly Reply[]> {
    const deadline = performance.now() + PATIENCE_MS;
    for (;;) {
      let unknown: string | null = null;
      try {
        this.#node ??= await this.#connect(this.address);
        const replies = await ask(this.#node);
        const refusal = flat(replies).find(({ code }) => REFUSALS.has(code) || code === UNKNOWN);
        if (refusal === undefined) return replies;
        if (refusal.code === UNKNOWN) unknown = refusal.text;
        this.#lastTrouble = refusal.text;
        this.#follow(refusal.text);
      } catch (error) {
        if (!(error instanceof ConnectionLost)) throw error;
        if (!error.unsent) unknown = error.message;
        this.#lastTrouble = error.message;
        this.#leave();
      }
      if (unknown !== null && !again)
        throw new CommandError(`nobody knows whether the last commands were run: ${unknown}`);
      if (performance.now() > deadline)
        throw new CommandError(
          `the cluster has taken nothing for ${PATIENCE_MS / 1000} s; the last it said: ${this.#lastTrouble}`,
        );
      await sleep(PAUSE_MS);
    }
  }

  /** Continues with the node that a refusal names. */
  #follow(text: string): void {
    this.#leave();
    const named = movedTo(text, this.address);
    if (named === null) return;
    this.#addresses = [named, ...this.#addresses.filter((other) => !same(other, named))];
  }

  /** Closes the connection. The next attempt goes to the next node. */
  #leave(): void {
    this.#node?.close();
    this.#node = null;
    const [first, ...others] = this.#addresses;
    if (first !== undefined) this.#addresses = [...others, first];
  }

  async #connect(address: Address): Promise<NodeLink> {
    const node = await NodeLink.to(address);
    try {
      await this.#introduce(node, address);
      return node;
    } catch (error) {
      node.close();
      throw error;
    }
  }

  /** Authenticates, and learns the addresses of the other nodes in case this one goes away. */
  async #introduce(node: NodeLink, address: Address): Promise<void> {
    const { user, password } = this.#credentials;
    if (password !== null) {
      const [reply] = await node.ask([['AUTH', bytesOf(user), bytesOf(password)]], CONNECT_MS_MAX);
      if (reply instanceof ReplyError) throw new CommandError(`${nameOf(address)} says: ${reply.text}`);
    }
    const [slots] = await node.ask([['CLUSTER', 'SLOTS']], CONNECT_MS_MAX);
    if (slots instanceof ReplyError && slots.code === 'NOAUTH')
      throw new CommandError(`${nameOf(address)} says: ${slots.text} Give --password.`);
    if (slots instanceof ReplyError && slots.text.startsWith(NEEDS_TLS))
      throw new CommandError(`${nameOf(address)} says: ${slots.text}`);
    this.#shards = shardsIn(slots, address);
    for (const other of nodesIn(slots ?? null))
      if (!this.#addresses.some((known) => same(known, other))) this.#addresses.push(other);
  }
}

export function inTransaction(commands: readonly Command[]): readonly Command[] {
  return [['MULTI'], ...commands, ['EXEC']];
}

/**
 * Returns the replies inside the reply of EXEC. If EXEC ran nothing, returns each command's own error or that
 * of EXEC.
 */
export function executed(replies: readonly Reply[]): readonly Reply[] {
  const last = replies.at(-1);
  if (Array.isArray(last)) return last as readonly Reply[];
  return replies.slice(1, -1).map((reply) => (reply === 'QUEUED' ? (last ?? null) : reply));
}

function* flatten(replies: readonly Reply[]): Generator<ReplyError> {
  for (const reply of replies) {
    if (reply instanceof ReplyError) yield reply;
    else if (Array.isArray(reply)) yield* flatten(reply as readonly Reply[]);
  }
}

function flat(replies: readonly Reply[]): readonly ReplyError[] {
  return [...flatten(replies)];
}

/** Returns the node that a redirect names. A node without a host has that of `asked`. */
export function movedTo(text: string, asked: Address): Address | null {
  const [, host, port] = MOVED.exec(text) ?? [];
  return port === undefined ? null : { host: host || asked.host, port: Number(port) };
}

/** Reads a reply to CLUSTER SLOTS. A node without a host has that of `asked`. */
function rangesIn(slots: Reply | undefined, asked: Address): SlotRange[] {
  return itemsOf(slots)
    .map(itemsOf)
    .map(([first, last, ...nodes]) => ({
      first: Number(first),
      last: Number(last),
      nodes: nodes.map(itemsOf).map(([host, port]) => ({
        host: typeof host === 'string' && host !== '' ? host : asked.host,
        port: Number(port),
      })),
    }));
}

/** Returns the first node of each shard. */
function shardsIn(slots: Reply | undefined, asked: Address): Address[] {
  const firsts = rangesIn(slots, asked).flatMap(({ nodes }) => nodes.slice(0, 1));
  return [...new Map(firsts.map((address) => [nameOf(address), address])).values()];
}

/** The addresses in a reply to CLUSTER SLOTS. */
function nodesIn(slots: Reply): Address[] {
  const found: Address[] = [];
  for (const range of Array.isArray(slots) ? (slots as readonly Reply[]) : []) {
    for (const node of Array.isArray(range) ? (range as readonly Reply[]).slice(2) : []) {
      const [host, port] = Array.isArray(node) ? (node as readonly Reply[]) : [];
      if (typeof host === 'string' && host !== '' && typeof port === 'number') found.push({ host, port });
    }
  }
  return found;
}

function same(a: Address, b: Address): boolean {
  return a.host === b.host && a.port === b.port;
}
