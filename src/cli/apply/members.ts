/** Brings the cluster's list of members in line with the folder. New nodes join by themselves. */
import { CliError } from '../../common/cli-error.ts';
import { MEMBERS_PATH } from '../../server/cluster/membership.ts';
import { nodeNameOf } from '../../server/reports/node-name.ts';
import { say } from '../visible.ts';
import { type Facts, isReplaced, labelOf, questionOnVoter, surplusVoters } from './change-plan.ts';
import type { Consent } from './consent.ts';
import { ELECTION_MS_MAX, type LiveCluster, statusAt, waitUntilClear } from './live-cluster.ts';

export class Members {
  readonly #cluster: LiveCluster;
  readonly #facts: Facts;
  readonly #consent: Consent;

  constructor(cluster: LiveCluster, facts: Facts, consent: Consent) {
    this.#cluster = cluster;
    this.#facts = facts;
    this.#consent = consent;
  }

  /** Registers the new address of each node that responds there. */
  async updateAddresses(): Promise<void> {
    const { voters = [], learners = [] } = (await this.#cluster.view())?.configuration ?? {};
    for (const { name, url, installed } of this.#facts.nodes) {
      const member = [...voters, ...learners].find(({ id }) => id === installed.identity?.nodeId);
      if (member === undefined || member.url === url || (await statusAt(url))?.id !== member.id) continue;
      await this.#cluster.ask('PATCH', `${MEMBERS_PATH}/${member.id}`, { url });
      say(`  ${name}: the cluster knows its new address`);
    }
  }

  /** Returns the voters that are kept. */
  async removeSurplus(): Promise<string[]> {
    const view = await this.#cluster.view();
    if (view === null) return [];
    const kept: string[] = [];
    for (const voter of surplusVoters(view, this.#facts)) {
      const { id } = voter;
      const others = view.configuration.voters.flatMap((each) => (each.id === id ? [] : nodeNameOf(each.id)));
      if (isReplaced(voter, this.#facts, others) || (await this.#consent.obtain(questionOnVoter(voter)))) {
        await this.#remove(id);
        say(
          `Removed ${labelOf(voter)}. If its machine still exists, run systemctl disable --now kvorum there.`,
        );
      } else kept.push(`the voter ${labelOf(voter)}`);
    }
    return kept;
  }

  async #remove(id: string): Promise<void> {
    const problem = await waitUntilClear(async () => {
      const view = await this.#cluster.view();
      if (view === null || view.changing) return 'the cluster is not ready for a change of its members';
      if (!view.members.some((member) => member.id === id)) return null;
      await this.#cluster.ask('DELETE', `${MEMBERS_PATH}/${id}`);
      return 'the removal is not complete';
    }, ELECTION_MS_MAX);
    if (problem !== null) throw new CliError(`${nodeNameOf(id)} was not removed: ${problem}`);
  }
}
