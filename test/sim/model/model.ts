/**
 * An executable model of two-phase commit across shards (`src/store/transactions/messages.ts`), small enough
 * to try far more interleavings than the shard simulator. Messages are lost, duplicated and delayed without
 * bound, every timeout may fire at any step, managers crash, slots migrate and clocks are skewed.
 *
 * The specification is one database, to which each write is applied at a single moment. Every read must equal
 * that database at some moment of its duration, and so must the shards at the end. A cut of all logs at one
 * timestamp must contain each write completely or not at all.
 */
import assert from 'node:assert/strict';
import { Random } from '../random.ts';
import { append, type Decision, type Lists, type Rule, Shard, type Write } from './shard.ts';

const SHARDS = 3;
const SLOTS = [0, 1, 2, 3, 4];
const STEPS = 1500;
const SKEW_MAX = 60;

/** Sends messages concurrently. Receives their results; undefined for each that had none in time. */
type Process<Result = void> = Generator<readonly Message<unknown>[], Result, unknown[]>;
type Message<Result> = readonly [to: number, run: (shard: Shard) => Result];

interface Round {
  readonly process: Process;
  readonly results: unknown[];
  missing: number;
}

function* send<Result>(...messages: Message<Result>[]): Process<(Result | undefined)[]> {
  return messages.length === 0 ? [] : ((yield messages) as (Result | undefined)[]);
}

export class Model {
  readonly counts = { decisions: 0, reads: 0, resolves: 0, migrations: 0 };
  readonly #random: Random;
  readonly #holds: (rule: Rule) => boolean;
  readonly #shards: Shard[];
  readonly #skews: number[];
  /** Every state of the specification, in order. */
  readonly #specified: Lists[] = [new Map(SLOTS.map((slot) => [slot, []]))];
  readonly #applied = new Map<string, Write>();
  readonly #owners = SLOTS.map((slot) => slot % SHARDS);
  readonly #network: (() => void)[] = [];
  readonly #rounds = new Set<Round>();
  /** The second halves of migrations, which are retried until they succeed. */
  readonly #cutovers: (() => void)[] = [];
  #step = 0;
  #ids = 0;

  constructor(seed: number, without?: Rule) {
    this.#random = new Random(seed);
    this.#holds = (rule) => rule !== without;
    this.#shards = Array.from({ length: SHARDS }, () => new Shard(this.#holds, this.#onApplied));
    this.#skews = this.#shards.map(() => this.#random.below(SKEW_MAX));
    for (const slot of SLOTS) this.#shards[slot % SHARDS]?.state.lists.set(slot, []);
    for (const shard of this.#shards) shard.apply(0, () => {});
  }

  /** Throws if the specification is violated. */
  run(): this {
    for (; this.#step < STEPS; this.#step++) this.#act();
    this.#rounds.clear();
    for (const deliver of [...this.#cutovers, ...this.#network.splice(0)]) deliver();
    for (let at = 0; at < 2 * SHARDS; at++) {
      this.#recover(at % SHARDS);
      while (this.#network.length > 0) this.#network.shift()?.();
    }
    for (const { state } of this.#shards)
      assert.equal(state.prepares.size + state.decisions.size, 0, 'a transaction stays open');
    assert.deepEqual(this.#cut(Infinity), this.#specified.at(-1), 'the final state is wrong');
    for (let time = 0; time < STEPS; time += 1 + this.#random.below(40)) this.#checkCut(time);
    return this;
  }

  readonly #onApplied = (write: Write): void => {
    assert.ok(!this.#applied.has(write.name), 'a write was applied twice');
    this.#applied.set(write.name, write);
    const lists = new Map(this.#specified.at(-1));
    append(lists, write);
    this.#specified.push(lists);
  };

  // --- Scheduling ------------------------------------------------------------------------------------------

  #act(): void {
    const random = this.#random;
    const choice = random.below(100);
    const slots = random.shuffled(SLOTS).slice(0, 1 + random.below(3));
    if (choice < 4) this.#start(this.#write({ name: `w${++this.#ids}`, slots }));
    else if (choice < 8) this.#start(this.#read(slots));
    else if (choice < 13) this.#recover(random.below(SHARDS));
    else if (choice < 14) this.#migrate(random.pick(SLOTS), random.below(SHARDS));
    else if (choice < 22) this.#cutovers.shift()?.();
    else if (choice < 28) {
      const [round] = this.#rounds;
      // The oldest round times out, or its process crashes.
      if (round !== undefined && this.#rounds.delete(round) && random.chance(0.7))
        this.#start(round.process, [...round.results]);
    } else {
      const at = random.below(this.#network.length);
      const [deliver] = random.chance(0.1) ? [this.#network[at]] : this.#network.splice(at, 1);
      if (random.chance(0.97)) deliver?.();
    }
  }

  #start(process: Process, received: unknown[] = []): void {
    const { done, value: messages } = process.next(received);
    if (done === true) return;
    const round: Round = { process, results: messages.map(() => undefined), missing: messages.length };
    this.#rounds.add(round);
    messages.forEach((message, at) => {
      let isFirst = true;
      this.#network.push(() => {
        const result = this.#apply(message);
        if (!isFirst) return;
        isFirst = false;
        round.results[at] = result;
        if (--round.missing === 0 && this.#rounds.delete(round)) this.#start(process, round.results);
      });
    });
  }

  #apply<Result>([to, run]: Message<Result>): Result {
    return (this.#shards[to] as Shard).apply(this.#step + (this.#skews[to] ?? 0), run);
  }

  #migrate(slot: number, to: number): void {
    const from = this.#owners[slot] ?? 0;
    const accept = this.#apply([from, (shard) => shard.release(slot, this.#step)]);
    if (accept === null) return;
    this.counts.migrations++;
    this.#cutovers.push(() => {
      this.#apply([to, accept]);
      this.#owners[slot] = to;
    });
  }

  #partsOf(slots: readonly number[]): [shard: number, slots: number[]][] {
    return [...Map.groupBy(slots, (slot) => this.#owners[slot] ?? 0)];
  }

  // --- The manager -----------------------------------------------------------------------------------------

  /** The client retries with the same idempotency key, sometimes even after an acknowledgement. */
  *#write(write: Write): Process {
    for (let attempts = 0; attempts < 4; attempts++) {
      if (!(yield* this.#attempt(write))) continue;
      assert.ok(this.#applied.has(write.name), 'an acknowledged write was not applied');
      if (this.#random.chance(0.8)) return;
    }
  }

  *#attempt(write: Write): Process<boolean> {
    const parts = this.#partsOf(write.slots);
    const coordinator = parts[0]?.[0] ?? 0;
    if (parts.length === 1) return (yield* send([coordinator, (shard) => shard.write(write)]))[0] === true;
    const [id, epoch] = [++this.#ids, this.#shards[coordinator]?.state.epoch ?? 0];
    const abort = (): void =>
      this.#post(send(...parts.map(([to]): Message<void> => [to, (shard) => shard.abort(id)])));
    const votes = yield* send(
      ...parts.map(
        ([to, slots]): Message<[number, number] | null> => [
          to,
          (shard) => shard.prepare(id, { name: write.name, slots, coordinator, epoch }, to === coordinator),
        ],
      ),
    );
    if (!votes.every((vote) => vote !== null && vote !== undefined)) return (abort(), false);
    const numbers = new Map(parts.map(([to], at) => [to, votes[at]?.[0] ?? 0]));
    const proposed = { numbers, time: Math.max(...votes.map(([, time]) => time)) };
    const own = numbers.get(coordinator) ?? 0;
    const [decision] = yield* send([coordinator, (shard) => shard.decide(id, own, write, proposed)]);
    if (decision === undefined && this.#holds('the manager does not abort after it has sent decide'))
      return false;
    if (typeof decision !== 'object' || decision === null) return (abort(), decision === 'repeated');
    this.counts.decisions++;
    this.#post(this.#finish(id, coordinator, decision));
    return true;
  }

  *#finish(id: number, coordinator: number, { numbers, time }: Decision): Process {
    const times = yield* send(
      ...[...numbers].map(([to, number]): Message<number> => [to, (shard) => shard.commit(id, number, time)]),
    );
    if (times.includes(undefined) && this.#holds('decisions are kept until all participants have committed'))
      return;
    yield* send([coordinator, (shard) => shard.forget(id, Math.max(...times.map((each) => each ?? 0)))]);
  }

  *#read(slots: readonly number[]): Process {
    const since = this.#specified.length - 1;
    const parts = this.#partsOf(slots);
    const reads = parts.map(([to, part]): Message<unknown[] | null> => [to, (shard) => shard.read(part)]);
    const first = yield* send(...reads);
    if (first.some((lists) => lists === null || lists === undefined)) return;
    const text = JSON.stringify(first);
    if (this.#holds('reads are validated') && JSON.stringify(yield* send(...reads)) !== text) return;
    this.counts.reads++;
    const matches = (lists: Lists): boolean =>
      JSON.stringify(parts.map(([, part]) => part.map((slot) => lists.get(slot)))) === text;
    assert.ok(this.#specified.slice(since).some(matches), 'a read saw a state that never existed');
  }

  #post(process: Process<unknown>): void {
    this.#start(process as Process);
  }

  // --- The resolver ----------------------------------------------------------------------------------------

  #recover(at: number): void {
    const { prepares, decisions } = (this.#shards[at] as Shard).state;
    for (const [id, { coordinator, epoch }] of prepares)
      this.#start(this.#resolve(at, id, coordinator, epoch));
    for (const [id, decision] of decisions) this.#start(this.#finish(id, at, decision));
  }

  *#resolve(at: number, id: number, coordinator: number, epoch: number): Process {
    const [decision] = yield* send([coordinator, (shard) => shard.resolve(id, epoch)]);
    if (decision === undefined && this.#holds('a participant asks the coordinator before it aborts')) return;
    this.counts.resolves++;
    if (decision === undefined || decision === null) yield* send([at, (shard) => shard.abort(id)]);
    else yield* send([at, (shard) => shard.commit(id, decision.numbers.get(at) ?? 0, decision.time)]);
  }

  // --- Backups ---------------------------------------------------------------------------------------------

  /** Cuts every log at the timestamp, and commits the prepares whose decisions are within the cut. */
  #cut(time: number): Lists {
    const states = this.#shards.flatMap(({ history }) => history.findLast((each) => each.time <= time) ?? []);
    const released = states.flatMap((state) => [...state.released]);
    released.sort(([, one], [, other]) => one.migration - other.migration);
    const lists: Lists = new Map(released.map(([slot, { list }]) => [slot, list]));
    for (const state of states) for (const [slot, list] of state.lists) lists.set(slot, list);
    for (const [at, state] of states.entries())
      for (const [id, prepared] of state.prepares)
        if (states[prepared.coordinator]?.decisions.get(id)?.numbers.get(at) === prepared.number)
          append(lists, prepared);
    return lists;
  }

  #checkCut(time: number): void {
    const lists = this.#cut(time);
    for (const [slot, list] of lists)
      assert.deepEqual(list, this.#specified.at(-1)?.get(slot)?.slice(0, list.length), 'a cut has a gap');
    for (const { name, slots } of this.#applied.values()) {
      const found = slots.filter((slot) => lists.get(slot)?.includes(name)).length;
      assert.ok(found === 0 || found === slots.length, 'a cut contains part of a write');
    }
  }
}
