/**
 * The version of a cluster is the newest format of the entries in its log. A node can't read a newer format
 * than its release knows. So the version decides which releases can take part, and which can open a data
 * directory.
 *
 * An upgrade of all nodes leaves the version where it is: every node can go back to the release before. The
 * version rises when an operator finalizes the upgrade and all members know the newer version. The next entry
 * of the leader then says so to all, for good. A new cluster begins at the newest version that its founders
 * know.
 */
import type { NodeId } from '../../raft/types.ts';
import { FORMAT_MAX, FORMAT_WITH_SHARDS } from '../../store/entry-format.ts';
import type { StateMachine } from '../../store/state-machine.ts';
import type { Transport } from '../../transport/transport.ts';
import type { Upgrade } from '../status.ts';
import type { Members, MembersOptions } from './members.ts';

/** How long requests wait for the version of a new cluster, and how often they look. */
export const VERSION_WAIT_MS = 3000;
export const VERSION_CHECK_MS = 10;

export interface ClusterVersionOptions extends Pick<MembersOptions, 'id' | 'logger' | 'notes'> {
  readonly store: StateMachine;
  /** Whether this node has founded the cluster, which begins at the newest version but lacks it yet. */
  readonly founds?: boolean | undefined;
}

export class ClusterVersion {
  readonly #options: ClusterVersionOptions;
  readonly #members: Members;
  readonly #peers: Pick<Transport, 'connected'>;
  /** Whether this node, as leader, raises the version as soon as all members know the newest one. */
  #raises: boolean;
  /** The version that was logged last. */
  #logged: number;

  constructor(options: ClusterVersionOptions, members: Members, peers: Pick<Transport, 'connected'>) {
    this.#options = options;
    this.#members = members;
    this.#peers = peers;
    this.#raises = options.founds ?? false;
    this.#logged = options.store.format;
  }

  /** The newer version that this release knows; `null` if the cluster has it or needs no operator for it. */
  get upgrade(): Upgrade | null {
    if (this.#options.store.format >= FORMAT_MAX || this.#raises) return null;
    const waitsFor: { id: NodeId; why: string }[] = [];
    for (const { id } of this.#members.all) {
      // Facts from before a member went away say nothing about the release that it comes back with.
      if (id !== this.#options.id && !this.#peers.connected(id)) waitsFor.push({ id, why: 'not connected' });
      else if (!this.#knowsNewest(id)) waitsFor.push({ id, why: 'older release' });
    }
    return { to: FORMAT_MAX, waitsFor };
  }

  /** Whether the version is about to rise, as it does a moment after a new cluster has a leader. */
  get rises(): boolean {
    return this.#raises && this.#options.store.format < FORMAT_MAX;
  }

  /** Makes the next entry raise the version. Leader only, and only if {@link upgrade} waits for nobody. */
  finalize(): void {
    this.#raises = true;
  }

  /** The format of the next entry. */
  get entryFormat(): number {
    const raises = this.#raises && this.#members.all.every(({ id }) => this.#knowsNewest(id));
    return raises ? FORMAT_MAX : this.#options.store.format;
  }

  #knowsNewest(id: NodeId): boolean {
    return id === this.#options.id || (this.#members.factsOf(id)?.logFormat ?? 0) >= FORMAT_MAX;
  }

  /** Called when a member has told the newest format that it reads. */
  onPeerFormat(format: number): void {
    if (format >= FORMAT_MAX) return;
    // Now the operator decides when no node has to go back any more.
    this.#raises = false;
    this.#founded();
  }

  /** Logs a new version. */
  log(): void {
    const { store, logger } = this.#options;
    if (this.#logged === store.format) return;
    this.#logged = store.format;
    logger.info(`the cluster has version ${store.format}`);
    if (store.format >= FORMAT_MAX) this.#founded();
  }

  /** Called when the cluster has the version that it begins with, or an operator decides on the version. */
  #founded(): void {
    const { notes } = this.#options;
    if (notes !== undefined) notes.beginsAt = null;
  }
}

/** Returns the state of an upgrade in words. `version`: the version of the cluster. */
export function describeUpgrade(version: number, { to, waitsFor }: Upgrade): string {
  const now = `the cluster has version ${version}`;
  if (waitsFor.length === 0) return `${now}, and all members know version ${to}`;
  return `${now}; version ${to} waits for ${waitsFor.map(({ id, why }) => `${id} (${why})`).join(', ')}`;
}

/** Returns why a cluster can't reach the version of this release, or `null` if it can or already has. */
export function obstacleToFinalize(version: number, upgrade: Upgrade | null): string | null {
  if (upgrade === null) return version < FORMAT_MAX ? 'it runs an older release' : null;
  return upgrade.waitsFor.length === 0 ? null : describeUpgrade(version, upgrade);
}

export function supportsShards(version: number): boolean {
  return version >= FORMAT_WITH_SHARDS;
}
