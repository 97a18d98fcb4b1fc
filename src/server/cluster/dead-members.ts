/**
 * Removes members that have been unreachable for too long. A removal is permanent, so only the leader
 * decides, and only on downtime that it has observed itself: a new leader starts counting from zero.
 */
import type { Logger } from 'pino';
import type { NodeId } from '../../raft/types.ts';
import { A_NODE } from '../activity/audit.ts';
import type { Config } from '../config/config.ts';
import type { Driver } from '../engine/driver.ts';
import type { ClusterView } from '../engine/status-view.ts';
import type { MemberStatus } from '../reports/status.ts';

/** How often {@link DeadMembers.check} must be called. */
export const DEAD_CHECK_MS = 500;
/**
 * Voters are never removed below this number: two voters tolerate no failure, and the third may still return.
 */
const VOTERS_MIN = 3;

type Cluster = Pick<Driver, 'leading' | 'changeMembership'> & {
  readonly activity: Pick<Driver['activity'], 'audit'>;
  readonly view: Pick<Driver['view'], 'cluster'>;
};
type Limits = Pick<Config, 'removeLearnersAfterMs' | 'removeVotersAfterMs'>;

export class DeadMembers {
  readonly #cluster: Cluster;
  readonly #limits: Limits;
  readonly #logger: Logger;
  /** Each member's downtime. It is accumulated per check, so that pauses of this process are not counted. */
  #downtimeMs = new Map<NodeId, number>();
  #term = 0;

  constructor(cluster: Cluster, limits: Limits, logger: Logger) {
    this.#cluster = cluster;
    this.#limits = limits;
    this.#logger = logger;
  }

  /** Removes at most one member. If the removal is rejected, the next check retries it. */
  async check(): Promise<void> {
    if (!this.#cluster.leading) return;
    const view = this.#cluster.view.cluster();
    if (view.term !== this.#term) this.#downtimeMs.clear();
    this.#term = view.term;
    const silent = view.members.filter(({ connected }) => !connected);
    this.#downtimeMs = new Map(silent.map(({ id }) => [id, this.#downtimeOf(id) + DEAD_CHECK_MS]));
    const dead = silent.find((member) => this.#downtimeOf(member.id) > this.#limitOf(member, view));
    if (dead === undefined || view.changing) return;
    const { id, role } = dead;
    const seconds = Math.floor(this.#downtimeOf(id) / 1000);
    const { ok } = await this.#cluster.changeMembership({ type: 'remove', id });
    if (!ok) return;
    const flag = role === 'learner' ? '--remove-learners-after' : '--remove-voters-after';
    const action = `removal of ${id} (${flag})`;
    this.#cluster.activity.audit.log({ kind: 'members', action, outcome: 'applied' }, A_NODE);
    this.#logger.warn(
      { peer: id },
      `${id} was removed after ${seconds} s without a response (${flag}); its machine can join again under a new id, with an empty data directory`,
    );
  }

  #downtimeOf(id: NodeId): number {
    return this.#downtimeMs.get(id) ?? 0;
  }

  #limitOf({ id, client }: MemberStatus, { configuration: { voters, learners } }: ClusterView): number {
    const learner = learners.find((one) => one.id === id);
    if (learner === undefined)
      return voters.length > VOTERS_MIN ? this.#limits.removeVotersAfterMs : Infinity;
    // Keep a permanent learner that has ever reported its client address: it is a read replica that is down.
    return learner.promote || client === null ? this.#limits.removeLearnersAfterMs : Infinity;
  }
}
