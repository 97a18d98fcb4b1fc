/** Changes of leadership, membership and version that were requested here and are not decided yet. */
import { FORMAT_MAX } from '../../store/entry-format.ts';
import type { MembershipOutcome } from '../reports/membership-outcome.ts';
import type { Engine } from './engine.ts';
import { submitNoop } from './read-round.ts';

/** The outcome when this node stops, because it can't see the end of the change. */
export const STOPPED: MembershipOutcome = {
  ok: false,
  reason: 'unknown',
  message: 'this node stopped; the change may or may not be made by the next leader',
};

/** The leader may have changed after it had written the entry that raises the version. */
const UNFINISHED = 'the upgrade may or may not be finalized; check kvorum status, then retry';

/** Proposes the entry that raises the cluster version, after `ClusterVersion.finalize`. */
export async function commitUpgrade(engine: Pick<Engine, 'store' | 'submit'>): Promise<MembershipOutcome> {
  await new Promise((resolve) => submitNoop(engine, 'log', resolve));
  return engine.store.format >= FORMAT_MAX
    ? { ok: true }
    : { ok: false, reason: 'unknown', message: UNFINISHED };
}

export class PendingChanges {
  #next = 1;
  readonly #memberships = new Map<number, (outcome: MembershipOutcome) => void>();
  #transfer: PromiseWithResolvers<boolean> | null = null;

  /** `begin`: submits the change to the core with the given `id`. */
  membership(begin: (id: number) => void): Promise<MembershipOutcome> {
    const id = this.#next++;
    const { promise, resolve } = Promise.withResolvers<MembershipOutcome>();
    this.#memberships.set(id, resolve);
    begin(id);
    return promise;
  }

  /** Called when the core has decided on a change of membership. */
  decided(id: number, outcome: MembershipOutcome): void {
    this.#memberships.get(id)?.(outcome);
    this.#memberships.delete(id);
  }

  /**
   * Resolves to whether another node takes over. A call during a transfer gets the outcome of that transfer.
   */
  transfer(begin: () => void): Promise<boolean> {
    if (this.#transfer !== null) return this.#transfer.promise;
    const { promise } = (this.#transfer = Promise.withResolvers<boolean>());
    begin();
    return promise;
  }

  transferEnded(ok: boolean): void {
    this.#transfer?.resolve(ok);
    this.#transfer = null;
  }

  /** Resolves all pending changes on shutdown, when their outcome can no longer be learned. */
  stop(): void {
    this.transferEnded(false);
    for (const resolve of this.#memberships.values()) resolve(STOPPED);
    this.#memberships.clear();
  }
}
