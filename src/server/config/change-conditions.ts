/** The conditions under which a change to a setting of a node has a cost: see `change-cost.ts`. */

/** `Settings`: all settings of the node. */
export interface NodeChange<Value, Settings> {
  readonly before: Value;
  readonly after: Value;
  readonly allBefore: Settings;
  readonly allAfter: Settings;
  readonly usage: Usage;
}

/** What is known about the running cluster. */
export interface Usage {
  /** The clients of all nodes, which may all connect to one after a failover. */
  readonly clients: number;
  /** Whether the node has a data directory. */
  readonly hasData: boolean;
  /** Describes why the data would not fit into the node's new `memory`; `null` if it would. */
  readonly memoryShortage: string | null;
}

interface Values<Value> {
  readonly before: Value;
  readonly after: Value;
}

export function isLowered({ before, after }: Values<number>): boolean {
  return after < before;
}

export function isRaised({ before, after }: Values<number>): boolean {
  return after > before;
}

export function wasSet({ before }: Values<unknown>): boolean {
  return before !== null && before !== false;
}

export function isSet({ after }: Values<unknown>): boolean {
  return after !== null && after !== false;
}

export function isTurnedOn(values: Values<unknown>): boolean {
  return !wasSet(values) && isSet(values);
}

export function isTurnedOff(values: Values<unknown>): boolean {
  return wasSet(values) && !isSet(values);
}
