/**
 * Removes members that stay away. A removal is final, so only a leader judges, and only by the silence that
 * it has watched itself: a new leader counts from zero.
 */
import type { Logger } from 'pino';
import type { NodeId } from '../../raft/types.ts';
import type { Config } from '../config.ts';
import type { Driver } from '../engine/driver.ts';
import type { ClusterView } from '../engine/status-view.ts';
import type { MemberStatus } from '../status.ts';

/** How often {@link DeadMembers.check} must be called. */
export const DEAD_CHECK_MS = 500;
/** Two voters survive no failure, while a third one may still come back. */
const VOTERS_MIN = 3;

type Cluster = Pick<Driver, 'leading' | 'clusterView' | 'changeMembership'>;
type Limits = Pick<Config, 'removeLearnersAfterMs' | 'removeVotersAfterMs'>;

export class DeadMembers {
  readonly #cluster: Cluster;
  readonly #limits: Limits;
  readonly #logger: Logger;
  /** Counted in checks, so that time in which this process stood still does not count. */
  #silentMs = new Map<NodeId, number>();
  #term = 0;

  constructor(cluster: Cluster, limits: Limits, logger: Logger) {
    this.#cluster = cluster;
    this.#limits = limits;
    this.#logger = logger;
  }

  /** Removes at most one member. A refused removal is tried again by the next check. */
  async check(): Promise<void> {
    if (!this.#cluster.leading) return;
    const view = this.#cluster.clusterView();
    if (view.term !== this.#term) this.#silentMs.clear();
    this.#term = view.term;
    const silent = view.members.filter(({ connected }) => !connected);
    this.#silentMs = new Map(silent.map(({ id }) => [id, this.#silenceOf(id) + DEAD_CHECK_MS]));
    const dead = silent.find((member) => this.#silenceOf(member.id) > this.#limitOf(member, view));
    if (dead === undefined || view.changing) return;
    const { id, role } = dead;
    const seconds = Math.floor(this.#silenceOf(id) / 1000);
    const { ok } = await this.#cluster.changeMembership({ type: 'remove', id });
    if (!ok) return;
    const flag = role === 'learner' ? '--remove-learners-after' : '--remove-voters-after';
    this.#logger.warn(
      { peer: id },
      `${id} was removed after ${seconds} s without an answer (${flag}); its machine can join again under a new id, with an empty data directory`,
    );
  }

  #silenceOf(id: NodeId): number {
    return this.#silentMs.get(id) ?? 0;
  }

  #limitOf({ id, client }: MemberStatus, { configuration: { voters, learners } }: ClusterView): number {
    const learner = learners.find((one) => one.id === id);
    if (learner === undefined)
      return voters.length > VOTERS_MIN ? this.#limits.removeVotersAfterMs : Infinity;
    // A learner by choice that has once announced its address is a replica that is down.
    return learner.promote || client === null ? this.#limits.removeLearnersAfterMs : Infinity;
  }
}
