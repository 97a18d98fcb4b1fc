/**
 * A connection to a cluster that follows its leader. It follows redirects, waits while there is no leader,
 * and retries commands that definitely did not run. With a session (docs/guides/sessions.md), it also retries
 * commands that may have run, and they still run only once.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { CommandError } from '../../common/command-error.ts';
import {
  type Address,
  ADDRESS_REMEDY,
  CONNECT_MS_MAX,
  ConnectionLost,
  type Credentials,
  distinct,
  movedTo,
  nameOf,
  NEEDS_TLS,
} from '../../resp-client/address.ts';
import { itemsOf, type Reply, ReplyError, pipeline, IDLE_TIMEOUT_MS } from '../../resp-client/replies.ts';
import { Connection } from '../../resp-client/connection.ts';
import { rejectSentinel } from '../../resp-client/sentinel-port.ts';
import type { Command } from '../../formats/commands.ts';
import { utf8Of } from '../../formats/text.ts';

/**
 * Error codes of commands that did not run and can be retried. `OOM` is not listed: it lasts until an
 * operator acts.
 */
export const RETRYABLE_CODES: ReadonlySet<string> = new Set([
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
const NEXT_IS = /^SEQGAP .*: (\d+) is the next/;
/** Error codes of commands that have already run, and whose replies are no longer cached. */
export const ALREADY_APPLIED_CODES: ReadonlySet<string> = new Set(['APPLIED', 'SEQOLD']);

export const PAUSE_MS = 50;
/** Retries stop if the cluster accepts nothing for this long. */
export const RETRY_TIMEOUT_MS = 60_000;

/** A slot range and the nodes of its shard, with the leader first. */
export interface SlotRange {
  readonly first: number;
  readonly last: number;
  readonly nodes: readonly Address[];
}

export class ClusterLink {
  /** If set, the link reports here that the cluster has accepted nothing for long, and keeps retrying. */
  onOutage: ((message: string) => void) | null = null;
  readonly #credentials: Credentials;
  /** Addresses of nodes, the next to try first. */
  #addresses: Address[];
  #node: Connection | null = null;
  #isClosed = false;
  /** Null without a session. Not every server supports sessions. */
  #session: { readonly id: string; next: number } | null = null;
  #shards: readonly Address[] = [];
  #last: Promise<void> = Promise.resolve();

  private constructor(address: Address, credentials: Credentials) {
    this.#addresses = [address];
    this.#credentials = credentials;
  }

  static async to(address: Address, credentials: Credentials): Promise<ClusterLink> {
    const link = new ClusterLink(address, credentials);
    // Connect immediately, so that a wrong address or password is reported before anything is read.
    link.#node = await link.direct().catch((error: unknown) => {
      if (error instanceof ConnectionLost) throw new CommandError(`${error.message}; ${ADDRESS_REMEDY}`);
      throw error;
    });
    return link;
  }

  /** The first node of each shard; empty if the server is not a cluster. */
  get shards(): readonly Address[] {
    return this.#shards;
  }

  /** The node that replied last. */
  get address(): Address {
    return this.#addresses[0] ?? { host: '', port: 0 };
  }

  /** Fetches the current slot map. */
  async slots(): Promise<SlotRange[] | ReplyError> {
    const [slots] = await this.ask([['CLUSTER', 'SLOTS']]);
    return slots instanceof ReplyError ? slots : rangesIn(slots, this.address.host);
  }

  /** Includes shards without slots. Returns null if the server rejects CLUSTER SHARDS. */
  async shardCount(): Promise<number | null> {
    const [shards] = await this.ask([['CLUSTER', 'SHARDS']]);
    return shards instanceof ReplyError ? null : itemsOf(shards).length;
  }

  /** Runs reads atomically. */
  async read(requests: readonly Command[]): Promise<readonly Reply[]> {
    return requests.length === 1 ? this.ask(requests) : executed(await this.ask(inTransaction(requests)));
  }

  /** Opens a session, so that later commands run only once even if they are retried. */
  async openSession(): Promise<void> {
    const [id] = await this.ask([['KVORUM.SESSION', 'OPEN']]);
    if (typeof id === 'number') this.#session = { id: String(id), next: 1 };
  }

  /**
   * Runs commands in order, atomically. Returns the replies; null if the commands have already run and their
   * replies are no longer cached.
   */
  async run(commands: readonly Command[]): Promise<readonly Reply[] | null> {
    const requests = commands.length === 1 ? commands : inTransaction(commands);
    const session = this.#session;
    if (session === null) {
      const replies = await this.ask(requests, false);
      return commands.length === 1 ? replies : executed(replies);
    }
    for (;;) {
      const resume = ['KVORUM.SESSION', 'RESUME', session.id, String(session.next)];
      const replies = (await this.ask([resume, ...requests])).slice(1);
      const last = replies.at(-1);
      const gap = last instanceof ReplyError ? NEXT_IS.exec(last.text) : null;
      if (gap !== null) {
        // The previous request was not a write, so it did not consume a sequence number.
        session.next = Number(gap[1]);
        continue;
      }
      if (last instanceof ReplyError && ALREADY_APPLIED_CODES.has(last.code)) {
        session.next++;
        return null;
      }
      if (!(last instanceof ReplyError && last.code === 'EXECABORT')) session.next++;
      return commands.length === 1 ? replies : executed(replies);
    }
  }

  /** Rejects the requests that are left. `others`: the ids of other sessions to close. */
  async close(others: readonly string[] = []): Promise<void> {
    this.#isClosed = true;
    for (const id of this.#session === null ? others : [this.#session.id, ...others])
      await this.#node?.send(['KVORUM.SESSION', 'CLOSE', id], IDLE_TIMEOUT_MS).catch(() => {});
    this.#node?.close();
  }

  /**
   * Sends a pipeline after the earlier ones, and retries until the cluster accepts it. `again`: whether to
   * retry requests that may have run, which is safe if they change no data or belong to a session.
   */
  ask(requests: readonly Command[], again = true): Promise<readonly Reply[]> {
    const replies = this.#last.then(() => this.#send(requests, again));
    this.#last = replies.then(
      () => {},
      () => {},
    );
    return replies;
  }

  async #send(requests: readonly Command[], again: boolean): Promise<readonly Reply[]> {
    const deadline = performance.now() + RETRY_TIMEOUT_MS;
    for (;;) {
      let lastError: string;
      let mayHaveRun: boolean;
      try {
        const replies = await pipeline(await this.#connection(), requests);
        const retryable = errorsIn(replies).find(({ code }) => RETRYABLE_CODES.has(code) || code === UNKNOWN);
        if (retryable === undefined) return replies;
        [lastError, mayHaveRun] = [retryable.text, retryable.code === UNKNOWN];
        this.#follow(retryable.text);
      } catch (error) {
        if (!(error instanceof ConnectionLost)) throw error;
        [lastError, mayHaveRun] = [error.message, !error.unsent];
        this.#disconnect();
      }
      if (mayHaveRun && !again)
        throw new CommandError(`the last commands may or may not have been applied: ${lastError}`);
      if (performance.now() > deadline) {
        const message = `the cluster has accepted no commands for ${RETRY_TIMEOUT_MS / 1000} s; last error: ${lastError}`;
        if (this.onOutage === null) throw new CommandError(message);
        this.onOutage(message);
      }
      await sleep(PAUSE_MS);
    }
  }

  /** Throws after {@link close}, because a new connection would keep the process from exiting. */
  async #connection(): Promise<Connection> {
    const node = this.#node ?? (this.#isClosed ? null : await this.direct());
    if (node !== null && !this.#isClosed) return (this.#node = node);
    node?.close();
    throw new CommandError('the connection to the cluster is closed');
  }

  /** Disconnects. If the error is a redirect, the next attempt goes to the node that it names. */
  #follow(text: string): void {
    this.#disconnect();
    const named = movedTo(text, this.address.host);
    if (named !== null) this.#addresses = distinct([named, ...this.#addresses]);
  }

  /** Closes the connection. The next attempt goes to the next node. */
  #disconnect(): void {
    this.#node?.close();
    this.#node = null;
    const [first, ...others] = this.#addresses;
    if (first !== undefined) this.#addresses = [...others, first];
  }

  /** Opens a separate connection, which does not follow redirects. */
  async direct(address: Address = this.address): Promise<Connection> {
    const node = await Connection.open(address);
    try {
      await this.#handshake(node, address);
      return node;
    } catch (error) {
      node.close();
      throw error;
    }
  }

  /** Authenticates, and learns the addresses of the other nodes in case this one fails. */
  async #handshake(node: Connection, address: Address): Promise<void> {
    const { user, password } = this.#credentials;
    const ask = (...request: string[]): Promise<readonly Reply[]> =>
      pipeline(node, [request], CONNECT_MS_MAX);
    const [login] = password === null ? [] : await ask('AUTH', utf8Of(user), utf8Of(password));
    const [slots] = await ask('CLUSTER', 'SLOTS');
    if (slots instanceof ReplyError && slots.text.startsWith('ERR unknown command'))
      rejectSentinel(address, await ask('ROLE'));
    if (login instanceof ReplyError) throw new CommandError(`${nameOf(address)} replied: ${login.text}`);
    if (slots instanceof ReplyError && slots.code === 'NOAUTH')
      throw new CommandError(`${nameOf(address)} replied: ${slots.text} Pass --password.`);
    if (slots instanceof ReplyError && slots.text.startsWith(NEEDS_TLS))
      throw new CommandError(`${nameOf(address)} replied: ${slots.text}`);
    const firsts = rangesIn(slots, address.host).flatMap(({ nodes }) => nodes.slice(0, 1));
    this.#shards = distinct(firsts);
    const named = rangesIn(slots, '').flatMap(({ nodes }) => nodes.filter(({ host }) => host !== ''));
    this.#addresses = distinct([...this.#addresses, ...named]);
  }
}

export function inTransaction(commands: readonly Command[]): readonly Command[] {
  return [['MULTI'], ...commands, ['EXEC']];
}

/**
 * Returns the replies inside the reply to EXEC. If the transaction was aborted, returns each command's own
 * error, or else that of EXEC.
 */
export function executed(replies: readonly Reply[]): readonly Reply[] {
  const last = replies.at(-1);
  if (Array.isArray(last)) return last as readonly Reply[];
  return replies.slice(1, -1).map((reply) => (reply === 'QUEUED' ? (last ?? null) : reply));
}

function errorsIn(reply: Reply): ReplyError[] {
  return reply instanceof ReplyError ? [reply] : itemsOf(reply).flatMap(errorsIn);
}

/** Parses a reply to CLUSTER SLOTS. An empty host stands for `defaultHost`. */
export function rangesIn(slots: Reply | undefined, defaultHost: string): SlotRange[] {
  return itemsOf(slots)
    .map(itemsOf)
    .map(([first, last, ...nodes]) => ({
      first: Number(first),
      last: Number(last),
      nodes: nodes.map(itemsOf).map(([host, port]) => ({
        host: typeof host === 'string' && host !== '' ? host : defaultHost,
        port: Number(port),
      })),
    }));
}
