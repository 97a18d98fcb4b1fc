/**
 * A shard in the model of two-phase commit. Raft is assumed to work, so a shard is a state machine that
 * applies one message at a time. Each slot holds one list, and a write appends its name to several lists.
 */

/** The safety rules. The model must find a violation when any one of them is removed. */
export const RULES = [
  'requests wait for locked slots',
  'prepares do not share slots',
  'a migration waits for locked slots',
  'a participant asks the coordinator before it aborts',
  'resolve aborts the prepare of the coordinator',
  'resolve raises the epoch',
  'commit checks the number of the prepare',
  'decisions are kept until all participants have committed',
  'the manager does not abort after it has sent decide',
  'decide records the idempotency key',
  'reads are validated',
  'timestamps follow messages',
] as const;
export type Rule = (typeof RULES)[number];

export interface Write {
  /** Also the idempotency key. */
  readonly name: string;
  readonly slots: readonly number[];
}

export interface Prepared extends Write {
  readonly coordinator: number;
  readonly epoch: number;
  readonly number: number;
}

export interface Decision {
  readonly numbers: ReadonlyMap<number, number>;
  readonly time: number;
}

export type Lists = Map<number, readonly string[]>;

export class State {
  /** The lists of the owned slots. */
  lists: Lists = new Map();
  /** Each slot's list at its last release, with the number of that migration. */
  released: Map<number, { readonly list: readonly string[]; readonly migration: number }> = new Map();
  prepares: Map<number, Prepared> = new Map();
  decisions: Map<number, Decision> = new Map();
  finished: Set<string> = new Set();
  epoch = 0;
  time = 0;
}

export class Shard {
  readonly state: State = new State();
  /** The state after each message. */
  readonly history: Omit<State, 'finished' | 'epoch'>[] = [];
  readonly #holds: (rule: Rule) => boolean;
  readonly #onApplied: (write: Write) => void;
  #number = 0;

  /** `onApplied`: called at the moment at which a write takes effect for all observers. */
  constructor(holds: (rule: Rule) => boolean, onApplied: (write: Write) => void) {
    this.#holds = holds;
    this.#onApplied = onApplied;
  }

  /** Applies a message when this shard's clock shows `clock`. */
  apply<Result>(clock: number, message: (shard: Shard) => Result): Result {
    const { state } = this;
    state.time = Math.max(state.time, clock);
    const result = message(this);
    const { lists, released, prepares, decisions, time } = state;
    this.history.push({
      time,
      lists: new Map(lists),
      released: new Map(released),
      prepares: new Map(prepares),
      decisions: new Map(decisions),
    });
    return result;
  }

  read(slots: readonly number[]): (readonly string[])[] | null {
    if (!this.#isFree(slots, 'requests wait for locked slots')) return null;
    return slots.map((slot) => this.state.lists.get(slot) ?? []);
  }

  /** A write whose slots are all in this shard. */
  write(write: Write): boolean {
    if (!this.#isFree(write.slots, 'requests wait for locked slots')) return false;
    if (this.state.finished.has(write.name)) return true;
    this.state.finished.add(write.name);
    append(this.state.lists, write);
    this.#onApplied(write);
    return true;
  }

  prepare(id: number, part: Omit<Prepared, 'number'>, isCoordinator: boolean): [number, number] | null {
    const { state } = this;
    if (isCoordinator && part.epoch < state.epoch) return null;
    if (!this.#isFree(part.slots, 'prepares do not share slots')) return null;
    state.prepares.set(id, { ...part, number: ++this.#number });
    return [this.#number, state.time];
  }

  decide(id: number, number: number, write: Write, decision: Decision): Decision | 'repeated' | null {
    const { state } = this;
    const known = state.decisions.get(id);
    if (known !== undefined || state.prepares.get(id)?.number !== number) return known ?? null;
    if (state.finished.has(write.name)) return (this.abort(id), 'repeated');
    if (this.#holds('decide records the idempotency key')) state.finished.add(write.name);
    const recorded = { ...decision, time: this.commit(id, number, decision.time) };
    state.decisions.set(id, recorded);
    this.#onApplied(write);
    return recorded;
  }

  commit(id: number, number: number, time: number): number {
    const prepared = this.state.prepares.get(id);
    const isDecided = prepared?.number === number || !this.#holds('commit checks the number of the prepare');
    if (prepared !== undefined && isDecided) append(this.state.lists, prepared);
    this.abort(id);
    return this.#follow(time);
  }

  abort(id: number): void {
    this.state.prepares.delete(id);
  }

  resolve(id: number, epoch: number): Decision | null {
    const { state } = this;
    const decision = state.decisions.get(id);
    if (decision !== undefined) return decision;
    if (!state.prepares.has(id) && this.#holds('resolve raises the epoch'))
      state.epoch = Math.max(state.epoch, epoch + 1);
    if (this.#holds('resolve aborts the prepare of the coordinator')) this.abort(id);
    return null;
  }

  forget(id: number, time: number): void {
    this.state.decisions.delete(id);
    this.#follow(time);
  }

  /** Gives up a slot. Returns the message that makes another shard its owner. */
  release(slot: number, migration: number): ((target: Shard) => void) | null {
    if (!this.#isFree([slot], 'a migration waits for locked slots')) return null;
    const { lists, released, time } = this.state;
    const [list, finished] = [lists.get(slot) ?? [], [...this.state.finished]];
    lists.delete(slot);
    released.set(slot, { list, migration });
    return (target) => {
      target.state.lists.set(slot, list);
      for (const name of finished) target.state.finished.add(name);
      target.#follow(time);
    };
  }

  #follow(time: number): number {
    if (this.#holds('timestamps follow messages')) this.state.time = Math.max(this.state.time, time);
    return this.state.time;
  }

  #isFree(slots: readonly number[], rule: Rule): boolean {
    const { lists, prepares } = this.state;
    const locked = this.#holds(rule) ? [...prepares.values()].flatMap((each) => each.slots) : [];
    return slots.every((slot) => lists.has(slot) && !locked.includes(slot));
  }
}

export function append(lists: Lists, { name, slots }: Write): void {
  for (const slot of slots) if (lists.has(slot)) lists.set(slot, [...(lists.get(slot) ?? []), name]);
}
