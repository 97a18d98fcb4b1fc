/**
 * A shard's replicated state of two-phase commit: its prepared transactions with their slot locks, and the
 * decisions that it keeps as a coordinator. `participant.ts` changes it.
 *
 * ```
 * record := counters (0)  epoch  time  |  decision (1)  JSON  |  string (2)  bytes  |  header (3)  JSON
 * ```
 *
 * See `prepared.ts` for the last two. There are no records before log format 8.
 */
import { type ByteReader, ByteWriter, VARINT_BYTES_MAX } from '../base/bytes.ts';
import { jsonArgument } from '../base/json-argument.ts';
import { meter, SLOT_BYTES } from '../base/meter.ts';
import { keySlot, SLOTS } from '../slots/slot.ts';
import type { Decision } from './messages.ts';
import { decodePrepared, encodePrepared, type Input, type Prepared, reservedBytes } from './prepared.ts';
import type { DigestTerm, StateKind, StateRecord, Memory } from '../replicated/kind.ts';
import { absorb, mix } from '../base/word-hash.ts';

const RECORD_TYPE = 22;
const RECORD = { counters: 0, decision: 1, string: 2, header: 3 } as const;

interface SuspendedKey {
  readonly database: number;
  readonly key: string;
}

export class TransactionTable implements StateKind {
  readonly recordTypes: readonly number[] = [RECORD_TYPE];
  readonly recordCount = 0;
  /** The number of prepared transactions. While it is 0, no slot is locked. */
  size = 0;
  /** As a coordinator, the shard rejects prepares with a lower epoch. */
  epoch = 0;
  /** The highest Lamport timestamp in any message so far, sent or received. */
  time = 0;
  readonly decisions: Map<string, Decision> = new Map();
  /** The transaction whose calls are running, in its trial or its commit. Null between operations. */
  running: Prepared | null = null;
  /** The inputs of the running write, and the position of the next one. Null unless such a write runs. */
  #inputs: Input[] | null = null;
  #nextInput = 0;
  readonly #prepared = new Map<string, Prepared>();
  /** By slot. Allocated for the first transaction. */
  readonly #locks: (Prepared | undefined)[] = [];
  /** By id: the locked keys whose expiry this node has suspended. Not replicated. */
  readonly #suspended = new Map<string, SuspendedKey[]>();
  #restoredStrings: string[] = [];

  /** By id, oldest first. */
  get prepared(): ReadonlyMap<string, Prepared> {
    return this.#prepared;
  }

  lockOf(slot: number): Prepared | undefined {
    return this.size === 0 ? undefined : this.#locks[slot];
  }

  lockOfKey(key: string): Prepared | undefined {
    return this.size === 0 ? undefined : this.#locks[keySlot(key)];
  }

  /** Raises the Lamport timestamp to at least `time`, and returns it. */
  advanceTime(time = 0): number {
    return (this.time = Math.max(this.time, time));
  }

  /** Locks the slots and reserves the memory. Replaces a transaction with the same id. */
  add(prepared: Prepared, memory: Memory): void {
    const old = this.#prepared.get(prepared.id);
    if (old !== undefined) this.#release(old, memory);
    this.#locks.length = SLOTS;
    for (const [first, last] of prepared.slots) this.#locks.fill(prepared, first, last + 1);
    this.size = this.#prepared.set(prepared.id, prepared).size;
    memory.bytes += reservedBytes(prepared);
    memory.copiedBytes += prepared.growth;
  }

  delete(prepared: Prepared, memory: Memory): void {
    this.#release(prepared, memory);
    this.#prepared.delete(prepared.id);
    this.size = this.#prepared.size;
  }

  #release(prepared: Prepared, memory: Memory): void {
    for (const [first, last] of prepared.slots) this.#locks.fill(undefined, first, last + 1);
    memory.bytes -= reservedBytes(prepared);
    memory.copiedBytes -= prepared.growth;
  }

  addSuspended({ id }: Prepared, key: SuspendedKey): void {
    const keys = this.#suspended.get(id) ?? [];
    this.#suspended.set(id, keys);
    keys.push(key);
  }

  takeSuspended({ id }: Prepared): readonly SuspendedKey[] {
    const keys = this.#suspended.get(id) ?? [];
    this.#suspended.delete(id);
    return keys;
  }

  // --- Inputs ----------------------------------------------------------------------------------------------

  /**
   * A write must pass everything through this method that it reads outside of its slot, such as a lease, a
   * setting or a cached script, because no slot lock protects those. Returns the value unchanged, except in a
   * commit: there it returns what the trial has passed at the same point.
   */
  input<Value extends Input>(value: Value): Value {
    const inputs = this.#inputs;
    if (inputs === null) return value;
    if (this.#nextInput === inputs.length) {
      meter.charge(SLOT_BYTES);
      inputs.push(value);
    }
    return inputs[this.#nextInput++] as Value;
  }

  /** Call with the list before a write of the running transaction, and with null after it. */
  useInputs(inputs: Input[] | null): void {
    this.#inputs = inputs;
    this.#nextInput = 0;
  }

  /** Records that the running write has used a lease, which may end before the commit. */
  usesLease(id: number): void {
    if (this.#inputs !== null) this.running?.leases.add(id);
  }

  // --- Snapshots -------------------------------------------------------------------------------------------

  records(): Required<StateRecord>[] {
    if (this.time === 0 && this.epoch === 0 && this.size === 0) return [];
    const counters = new ByteWriter(2 * VARINT_BYTES_MAX);
    counters.varint(this.epoch);
    counters.varint(this.time);
    const records: Required<StateRecord>[] = [];
    const add = (type: number, body: string): void =>
      void records.push({ type: RECORD_TYPE, prefix: String.fromCharCode(type), body });
    add(RECORD.counters, counters.view().toString('latin1'));
    for (const decision of this.decisions) add(RECORD.decision, jsonArgument(decision));
    for (const prepared of this.#prepared.values()) {
      const { header, strings } = encodePrepared(prepared);
      for (const text of strings) add(RECORD.string, text);
      add(RECORD.header, header);
    }
    return records;
  }

  digest(): DigestTerm[] {
    return this.records().map(({ prefix, body }, at) => {
      const seed = mix(at, prefix.charCodeAt(0));
      return [absorb(seed, body), absorb(~seed, body)];
    });
  }

  restore(reader: ByteReader, _type: number, memory: Memory): void {
    const type = reader.byte('a record of transactions');
    if (type === RECORD.counters) {
      this.epoch = reader.varint('the epoch of transactions');
      this.time = reader.varint('the timestamp of transactions');
      return;
    }
    const body = reader.characters(reader.remaining, 'a record of transactions');
    if (type === RECORD.decision) this.decisions.set(...(JSON.parse(body) as [string, Decision]));
    else if (type === RECORD.string) this.#restoredStrings.push(body);
    else if (type === RECORD.header) this.add(decodePrepared(body, this.#restoredStrings.splice(0)), memory);
    else reader.fail(`corrupt snapshot: unknown record type ${type} of transactions`);
  }
}
