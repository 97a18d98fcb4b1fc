/**
 * Connections to the Redis of a live import or export: one server, a primary behind Sentinel, or a cluster.
 */
import type { Command } from '../../formats/commands.ts';
import { utf8Of } from '../../formats/text.ts';
import {
  ALL_SLOTS,
  coversOnce,
  joined,
  type Range,
  type Ranges,
  rangesText,
} from '../../store/slots/ranges.ts';
import { type Address, CONNECT_MS_MAX, ConnectionLost, distinct, nameOf } from '../../resp-client/address.ts';
import { CommandError } from '../../common/command-error.ts';
import { Connection } from '../../resp-client/connection.ts';
import { rangesIn, type SlotRange } from '../cluster/cluster-link.ts';
import {
  fieldsOf,
  IDLE_TIMEOUT_MS,
  infoOf,
  itemsOf,
  pipeline,
  type Reply,
  ReplyError,
} from '../../resp-client/replies.ts';

/** Errors of a server that is starting, or is no longer the primary of the keys. */
const TRANSIENT_CODES: ReadonlySet<string> = new Set(
  'ASK BUSY CLUSTERDOWN LOADING MASTERDOWN MOVED NOMASTERLINK READONLY TRYAGAIN UNBLOCKED'.split(' '),
);
/** A replica may replicate another replica. */
const HOPS_MAX = 4;

export interface RedisTarget {
  /** Servers or Sentinels to ask for the primaries. */
  readonly addresses: readonly Address[];
  readonly user: string | undefined;
  readonly password: string | undefined;
  readonly sentinelPassword: string | undefined;
  /** The name of the primary at the Sentinels. */
  readonly master: string | undefined;
}

/** The name of Redis in messages, and in the state of a transfer. */
export function labelOf({ addresses }: RedisTarget): string {
  return encodeURI(addresses.map(nameOf).join()).replaceAll('%5B', '[').replaceAll('%5D', ']');
}

export function loginOf({ user, password }: RedisTarget): Command[] {
  if (user === undefined && password === undefined) return [];
  return [['AUTH', ...(user === undefined ? [] : [utf8Of(user)]), utf8Of(password ?? '')]];
}

export function isTransient(reply: Reply | undefined): boolean {
  return reply instanceof ReplyError && TRANSIENT_CODES.has(reply.code);
}

export class RedisNode {
  readonly address: Address;
  readonly connection: Connection;
  #last: Promise<unknown> = Promise.resolve();

  private constructor(address: Address, connection: Connection) {
    this.address = address;
    this.connection = connection;
  }

  static async open(address: Address, login: readonly Command[]): Promise<RedisNode> {
    const connection = await Connection.open(address);
    const replies = await pipeline(connection, [...login, ['PING']], CONNECT_MS_MAX);
    const error = replies.find((reply) => reply instanceof ReplyError);
    if (error === undefined || error.code === 'MISCONF' || isTransient(error))
      return new RedisNode(address, connection);
    connection.close();
    throw new CommandError(
      `${nameOf(address)} replied: ${error.text} Put the user and password into its URL, or the password into REDISCLI_AUTH (for a Sentinel, SENTINEL_AUTH)`,
    );
  }

  /** Sends a pipeline after the earlier ones. Rejects with `ConnectionLost` if a retry may succeed. */
  readonly ask = (
    requests: readonly Command[],
    timeoutMs: number = IDLE_TIMEOUT_MS,
  ): Promise<readonly Reply[]> => {
    const result = this.#last.then(async () => {
      const replies = await pipeline(this.connection, requests, timeoutMs);
      const error = replies.find(isTransient) as ReplyError | undefined;
      if (error === undefined) return replies;
      throw new ConnectionLost(`${nameOf(this.address)} replied: ${error.text}`, false);
    });
    this.#last = result.catch(() => {});
    return result;
  };

  /** Sends one request, and throws if it is rejected. */
  async call(...request: string[]): Promise<Reply> {
    const [reply = null] = await this.ask([request]);
    if (!(reply instanceof ReplyError)) return reply;
    throw new CommandError(
      `${nameOf(this.address)} rejected ${request.slice(0, 2).join(' ')}: ${reply.text}`,
    );
  }

  async info(section: string): Promise<ReadonlyMap<string, string>> {
    return infoOf(await this.call('INFO', section));
  }

  async mode(): Promise<string | undefined> {
    const server = await this.info('server');
    return server.get('redis_mode') ?? server.get('server_mode');
  }

  /** The addresses of its replicas. An import announces the port 0. */
  async replicas(): Promise<Address[]> {
    return [...(await this.info('replication'))].flatMap(([name, value]) => {
      const [, host = '', port = '0'] = (/^slave\d+$/.test(name) && /^ip=(.*?),port=(\d+)/.exec(value)) || [];
      return port === '0' ? [] : [{ ...this.address, host, port: Number(port) }];
    });
  }
}

export interface Primary {
  /** Its slots as text, which stay the same in a failover. */
  readonly name: string;
  readonly slots: Ranges;
  readonly node: RedisNode;
}

/** The primaries of Redis at one time. */
export class Redis {
  /** With the addresses of all nodes that are known by now, for the next `open`. */
  readonly target: RedisTarget;
  readonly primaries: readonly [Primary, ...Primary[]];
  readonly isCluster: boolean;

  private constructor(target: RedisTarget, primaries: Redis['primaries'], isCluster: boolean) {
    this.target = target;
    this.primaries = primaries;
    this.isCluster = isCluster;
  }

  /** Rejects with `ConnectionLost` if no address leads to the primaries. */
  static async open(target: RedisTarget): Promise<Redis> {
    let lost: unknown;
    for (const address of target.addresses) {
      const opened: RedisNode[] = [];
      let redis: Redis | undefined;
      try {
        return (redis = await Redis.#discover(target, address, opened));
      } catch (error) {
        if (!(error instanceof ConnectionLost)) throw error;
        lost ??= error;
      } finally {
        for (const each of opened)
          if (redis?.primaries.some(({ node }) => node === each) !== true) each.connection.close();
      }
    }
    throw lost;
  }

  static async #discover(target: RedisTarget, address: Address, opened: RedisNode[]): Promise<Redis> {
    const open = async (at: Address, login = loginOf(target)): Promise<RedisNode> => {
      const node = await RedisNode.open({ ...address, ...at }, login);
      opened.push(node);
      return node;
    };
    let node = await open(address).catch(async (error: unknown) => {
      if (!(error instanceof CommandError)) throw error;
      // A Sentinel may have another password than its primary, or none.
      const login = loginOf({ ...target, user: undefined, password: target.sentinelPassword });
      const sentinel = await open(address, login).catch(() => null);
      if (sentinel !== null && (await sentinel.mode().catch(() => null)) === 'sentinel') return sentinel;
      throw error;
    });
    const mode = await node.mode();
    if (mode !== 'sentinel' && (await node.info('raft').catch(() => null))?.has('raft_cluster_id') === true)
      throw new CommandError(
        `${nameOf(address)} is a node of kvorum, not Redis; pass the cluster with --url`,
      );
    if (mode === 'cluster') {
      const { owners, others } = ownersIn(await node.call('CLUSTER', 'SLOTS'), address);
      const primaries: Primary[] = [];
      for (const { at, slots } of owners)
        primaries.push({ name: rangesText(slots), slots, node: await open(at) });
      const addresses = distinct([...target.addresses, ...others]);
      return new Redis({ ...target, addresses }, primaries as [Primary], true);
    }
    if (mode === 'sentinel') node = await open(await masterAt(node, target.master));
    const addresses = [...target.addresses];
    for (let hops = 0; hops < HOPS_MAX; hops++) {
      const replication = await node.info('replication');
      if (replication.get('role') === 'master') {
        if (mode !== 'sentinel') addresses.push(...(await node.replicas()));
        const primary = { name: rangesText(ALL_SLOTS), slots: ALL_SLOTS, node };
        return new Redis({ ...target, addresses: distinct(addresses) }, [primary], false);
      }
      node = await open({
        host: replication.get('master_host') ?? '',
        port: Number(replication.get('master_port')),
      });
    }
    throw new ConnectionLost(`${nameOf(address)} is a replica without a primary`, true);
  }

  /** The assignment of slots. */
  get layout(): string {
    return this.primaries.map(({ name }) => name).join(' ');
  }

  /** Returns a text that changes with every restart, failover or resharding. */
  async incarnation(): Promise<string> {
    const servers = await this.each((node) => node.info('server'));
    return `${this.layout} ${servers.map((server) => server.get('run_id')).join()}`;
  }

  /** Whether a slot is being migrated. */
  async isResharding(): Promise<boolean> {
    if (!this.isCluster) return false;
    const lists = await this.each((node) => node.call('CLUSTER', 'NODES'));
    return lists.some((list) => typeof list === 'string' && /\[\d+-[<>]-/.test(list));
  }

  each<T>(use: (node: RedisNode) => Promise<T>): Promise<T[]> {
    return Promise.all(this.primaries.map(({ node }) => use(node)));
  }

  /** Sends a request to all replicas. Returns the errors. */
  async tellReplicas(...request: string[]): Promise<string[]> {
    const results = await Promise.allSettled(
      (await this.each((node) => node.replicas())).flat().map(async (address) => {
        const node = await RedisNode.open(address, loginOf(this.target));
        await node.call(...request).finally(() => node.connection.close());
      }),
    );
    return results.flatMap((result) =>
      result.status === 'rejected' ? (result.reason as Error).message : [],
    );
  }

  close(): void {
    for (const { node } of this.primaries) node.connection.close();
  }
}

async function masterAt(sentinel: RedisNode, name: string | undefined): Promise<Address> {
  const masters = itemsOf(await sentinel.call('SENTINEL', 'MASTERS')).map(fieldsOf);
  const names = masters.map((master) => master.get('name') as string);
  const chosen = name === undefined ? (names.length === 1 ? names[0] : undefined) : utf8Of(name);
  if (chosen === undefined || !names.includes(chosen))
    throw new CommandError(
      `the Sentinel at ${nameOf(sentinel.address)} monitors ${names.join(', ') || 'nothing'}; choose one with --master`,
    );
  const [host, port] = itemsOf(await sentinel.call('SENTINEL', 'GET-MASTER-ADDR-BY-NAME', chosen));
  return { host: host as string, port: Number(port) };
}

/** Parses a reply to CLUSTER SLOTS from `asked`. Returns the primaries in the order of their slots. */
function ownersIn(
  reply: Reply,
  asked: Address,
): { owners: { at: Address; slots: Ranges }[]; others: Address[] } {
  const ranges = rangesIn(reply, asked.host).sort((a, b) => a.first - b.first);
  const rangeOf = ({ first, last }: SlotRange): Range => [first, last];
  if (!coversOnce(ranges.map(rangeOf)))
    throw new ConnectionLost(`some slots of the Redis Cluster at ${nameOf(asked)} have no primary`, true);
  const owned = Map.groupBy(ranges, ({ nodes: [primary = asked] }) => nameOf(primary));
  return {
    owners: Array.from(owned.values(), (own) => ({
      at: own[0]?.nodes[0] ?? asked,
      slots: joined(own.map(rangeOf)),
    })),
    others: ranges.flatMap(({ nodes }) => nodes.map((node) => ({ ...asked, ...node }))),
  };
}
