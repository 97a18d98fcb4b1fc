/**
 * What a change to a setting can cost. Every setting declares that in its row, in the table of the replicated
 * settings and in that of a node's own. The plan of `kvorum apply` and the manual follow from the rows.
 */

/**
 * `lockout` is certain to affect clients that are connected now, while `clients` affects only those that rely
 * on the old value. `durability` includes consistency.
 */
export type Harm = 'data' | 'backups' | 'lockout' | 'clients' | 'peers' | 'durability' | 'security';

/** `Change` is what the table tells its rows about a change. */
export interface Cost<Change> {
  readonly harm: Harm;
  /** Continues a sentence that begins with the name of the setting. */
  readonly when: string;
  /** Continues that sentence after "so". */
  readonly effect: string;
  /** Called only if the value changes. A text is a whole sentence with figures, which replaces the other. */
  readonly applies: (change: Change) => boolean | string;
}

export function cost<Change>(
  harm: Harm,
  when: string,
  effect: string,
  applies: Cost<Change>['applies'] = () => true,
): Cost<Change> {
  return { harm, when, effect, applies };
}

export interface IncurredCost {
  readonly harm: Harm;
  readonly text: string;
}

/** `name`: that of the setting whose value changes. */
export function incurred<Change>(
  name: string,
  costs: readonly Cost<Change>[],
  change: Change,
): IncurredCost[] {
  return costs.flatMap(({ harm, when, effect, applies }) => {
    const verdict = applies(change);
    if (verdict === false) return [];
    return { harm, text: verdict === true ? `${name} ${when}, so ${effect}` : verdict };
  });
}
