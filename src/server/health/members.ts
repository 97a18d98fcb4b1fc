/** The members of the cluster as this node knows them: addresses, and facts that they have told. */
import type { Logger } from 'pino';
import type { HeapRoom } from '../../memory/heap-room.ts';
import { membersOf } from '../../raft/configuration.ts';
import { configurationOf, type Node } from '../../raft/node.ts';
import type { Configuration, Member, NodeId } from '../../raft/types.ts';
import { type ClientAddress, clientAddressIn, type PeerFacts } from '../../transport/identity.ts';
import type { Transport } from '../../transport/transport.ts';
import type { Notes } from './notes.ts';

export interface MembersOptions {
  readonly id: NodeId;
  readonly logger: Logger;
  /** The room for data in this process; without it there is no limit. */
  readonly heap?: HeapRoom;
  /** The notes that this node keeps beside the log; without them it remembers nothing more. */
  readonly notes?: Pick<Notes, 'clientAddress' | 'noteClientAddress' | 'beginsAt'>;
  /** Returns the address at which clients reach this node. */
  readonly clientAddress: () => ClientAddress;
  /** Addresses from `--peers`. The transport tries them, too: addresses may change while a node is down. */
  readonly urls: ReadonlyMap<NodeId, string>;
}

export class Members {
  readonly #options: MembersOptions;
  readonly #node: Node;
  readonly #peers: Pick<Transport, 'setPeers' | 'urlOf'>;
  readonly #facts = new Map<NodeId, PeerFacts>();
  /** Members that `--peers` places elsewhere, with the address that the cluster knows. */
  readonly #differing = new Map<NodeId, string>();
  /** Peers that say that this node was removed. */
  readonly #removedBy = new Set<NodeId>();

  constructor(options: MembersOptions, node: Node, peers: Pick<Transport, 'setPeers' | 'urlOf'>) {
    this.#options = options;
    this.#node = node;
    this.#peers = peers;
  }

  /** All members by the newest configuration in the log, learners included. */
  get all(): readonly Member[] {
    return membersOf(configurationOf(this.#node));
  }

  find(id: NodeId | null): Member | undefined {
    return this.all.find((member) => member.id === id);
  }

  /** Returns the facts that the member has told since this node was started. */
  factsOf(id: NodeId): PeerFacts | undefined {
    return this.#facts.get(id);
  }

  onFacts(peer: NodeId, facts: PeerFacts): void {
    this.#facts.set(peer, facts);
    const members = this.all.map(({ id }) => id);
    this.#options.notes?.noteClientAddress(peer, facts, members);
  }

  /** `removed`: the peer says that this node is no longer a member; otherwise, that this node is one. */
  onRemoved(peer: NodeId, removed: boolean): void {
    if (removed) this.#removedBy.add(peer);
    else this.#removedBy.delete(peer);
  }

  /** Whether a peer says that this node was removed. */
  get sayRemoved(): boolean {
    return this.#removedBy.size > 0;
  }

  /** Returns the address at which this node looks for the member. */
  urlOf({ id, url }: Member): string {
    return this.#peers.urlOf(id) ?? url;
  }

  /** Returns the address at which clients reach the member; `null` until the member has told it. */
  clientAddressOf(id: NodeId): ClientAddress | null {
    if (id === this.#options.id) return this.#options.clientAddress();
    const facts = this.#facts.get(id);
    return facts === undefined ? null : clientAddressIn(facts);
  }

  /**
   * Bytes that may be alive in the smallest heap of a voter, and the nodes that have no larger one. All
   * members hold the same data, so these nodes limit what all can hold. Heaps that are not known count as
   * endless.
   */
  get smallestHeap(): { readonly bytes: number; readonly nodes: readonly NodeId[] } {
    const { id: self, heap } = this.#options;
    const heaps = new Map([[self, heap?.bytes ?? Infinity]]);
    const { voters, outgoing } = configurationOf(this.#node);
    for (const { id } of [...voters, ...outgoing])
      if (id !== self) heaps.set(id, this.#facts.get(id)?.heapBytes ?? Infinity);
    const least = Math.min(...heaps.values());
    const smallest = Array.from(heaps).filter(([, bytes]) => bytes === least);
    return { bytes: least, nodes: smallest.map(([id]) => id) };
  }

  /** Called when a configuration is in the log, and so takes effect. `leaving`: see {@link connect}. */
  onConfiguration(configuration: Configuration, leaving: readonly Member[]): void {
    const names = (members: readonly Member[]): string => members.map(({ id }) => id).join(',');
    const { voters, outgoing, learners, removed } = configuration;
    this.#options.logger.info(
      {
        voters: names(voters),
        outgoing: names(outgoing),
        learners: names(learners),
        removed: removed.join(),
      },
      'configuration',
    );
    this.connect(configuration, leaving);
  }

  /** Tells the transport who the peers are. `leaving`: members until their removal is certain. */
  connect(configuration: Configuration, leaving: readonly Member[]): void {
    this.#compareUrls(configuration);
    const { id } = this.#options;
    const members = [...membersOf(configuration), ...leaving];
    const peers = members.filter((member) => member.id !== id);
    const newcomer = peers.length === members.length && !configuration.removed.includes(id);
    this.#peers.setPeers(peers, configuration.removed, newcomer);
  }

  /** Logs where `--peers` differs from what the cluster knows, which may be newer. */
  #compareUrls(configuration: Configuration): void {
    for (const { id, url } of membersOf(configuration)) {
      const given = this.#options.urls.get(id);
      if (given === undefined || given === url || id === this.#options.id) continue;
      if (this.#differing.get(id) === url) continue;
      this.#differing.set(id, url);
      this.#options.logger.warn(
        `the cluster knows ${id} at ${url}, but --peers says ${given}, so this node looks for it at both; correct --peers or leave it ` +
          `out, or, if ${id} has moved there, tell the cluster: kvorum cluster move ${id} ${given}`,
      );
    }
  }
}
