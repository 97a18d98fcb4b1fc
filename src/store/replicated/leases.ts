/**
 * The lease table, and lease time.
 *
 * Lease time is a replicated counter that only ticks in the log advance, so it stands still while no entry
 * can be committed, and wall clocks have no effect on it. It is counted in microseconds, because a busy
 * leader proposes many entries per millisecond and each tick is rounded down.
 *
 * The table knows nothing about keys and locks: see `lease-effects.ts`.
 */
import { type ByteReader, ByteWriter } from '../base/bytes.ts';
import { Tree } from '../base/tree.ts';
import { finish, mix } from '../base/word-hash.ts';
import type { UndoLog } from '../keyspace/undo-log.ts';
import { type DigestTerm, digestTermOf, type StateKind, type StateRecord } from './kind.ts';

export const MICROSECONDS_PER_MS = 1000;

/** Memory of a lease besides its owner's name: the object, its numbers and its places in two trees. */
const LEASE_BYTES = 192;
const RECORD_TYPE = { leaseCounters: 20, lease: 21 } as const;
const RECORD_BYTES = 64;

export type LeaseEvent = 'granted' | 'expired' | 'revoked' | 'lockGrants' | 'failedGuards';

export interface Lease {
  readonly id: number;
  /** In ms. */
  readonly ttl: number;
  /** The name of the user who may use the lease. */
  readonly owner: string;
  /** In µs of lease time. Infinity for a copy of a lease that another shard owns. */
  readonly deadline: number;
}

export type LeaseTerms = Omit<Lease, 'deadline'>;

/** The store whose memory includes the leases. */
interface Host {
  bytes: number;
  readonly undo: UndoLog;
}

export class Leases implements StateKind {
  readonly recordTypes: readonly number[] = Object.values(RECORD_TYPE);
  /** What this node has seen since it started or installed a snapshot. Not replicated. */
  readonly counts: Record<LeaseEvent, number> = {
    granted: 0,
    expired: 0,
    revoked: 0,
    lockGrants: 0,
    failedGuards: 0,
  };
  /** The XOR of {@link hashOfLease} over all leases. Derived from the table. */
  checksum = 0;
  readonly #host: Host;
  readonly #byId = new Tree<Lease>(
    (one, other) => one.id - other.id,
    ({ id }) => id,
  );
  /** Without copies. */
  readonly #byDeadline = new Tree<Lease>(
    (one, other) => one.deadline - other.deadline || one.id - other.id,
    ({ deadline }) => deadline,
  );
  #time = 0;
  #lastId = 0;

  constructor(host: Host) {
    this.#host = host;
  }

  get size(): number {
    return this.#byId.size;
  }

  /** The highest ID that was ever in the table, or passed to `raiseLastId`. */
  get lastId(): number {
    return this.#lastId;
  }

  /** Milliseconds of lease time until the next deadline. Infinity if no lease has one. */
  get nextDue(): number {
    const first = this.#byDeadline.at(0);
    return first === undefined ? Infinity : Math.max(0, first.deadline - this.#time) / MICROSECONDS_PER_MS;
  }

  /** The lease to end next, by deadline and then by ID, if its deadline has passed. */
  get firstOverdue(): Lease | undefined {
    const first = this.#byDeadline.at(0);
    return first !== undefined && first.deadline <= this.#time ? first : undefined;
  }

  /** Also returns an overdue lease that no tick has ended yet. */
  get(id: number): Lease | undefined {
    return this.#byId.get({ id, ttl: 0, owner: '', deadline: 0 });
  }

  /** Returns the lease if it may still be used. */
  live(id: number): Lease | undefined {
    const lease = this.get(id);
    return lease !== undefined && lease.deadline > this.#time ? lease : undefined;
  }

  /** Whole milliseconds of lease time until the deadline. The whole TTL for a copy. */
  remaining({ deadline, ttl }: Lease): number {
    return Math.min(ttl, Math.ceil(Math.max(0, deadline - this.#time) / MICROSECONDS_PER_MS));
  }

  /** Up to `count` leases with an ID above `after`, in the order of their IDs. */
  list(after: number, count: number): Lease[] {
    const from = this.#byId.countBefore(({ id }) => id > after);
    return this.#byId.slice(from, from + count);
  }

  /** Counts an event, unless its request is rolled back. */
  count(event: LeaseEvent): void {
    this.#host.undo.whenApplied(() => void this.counts[event]++);
  }

  // --- Changes ---------------------------------------------------------------------------------------------

  /** Adds or renews a lease: its deadline is a whole TTL away. */
  start({ id, ttl, owner }: LeaseTerms): void {
    this.#change(id, { id, ttl, owner, deadline: this.#time + ttl * MICROSECONDS_PER_MS });
  }

  /** Adds a lease without a deadline, or removes the deadline of one. */
  addCopy({ id, ttl, owner }: LeaseTerms): void {
    this.#change(id, { id, ttl, owner, deadline: Infinity });
  }

  /** Removes only the record. To end a lease, call `endLease`. */
  delete(id: number): void {
    this.#change(id, undefined);
  }

  raiseLastId(id: number): void {
    if (id > this.#lastId) this.#setCounters(this.#time, id);
  }

  advance(microseconds: number): void {
    this.#setCounters(this.#time + microseconds, this.#lastId);
  }

  #setCounters(time: number, lastId: number): void {
    if (this.#host.undo.isOpen) this.#saveCounters();
    this.#time = time;
    this.#lastId = lastId;
  }

  #saveCounters(): void {
    const [time, lastId] = [this.#time, this.#lastId];
    this.#host.undo.add({ undo: () => this.#setCounters(time, lastId) }, 0);
  }

  #change(id: number, lease: Lease | undefined): void {
    const old = this.get(id);
    const { undo } = this.#host;
    if (undo.isOpen) undo.add({ undo: this.#replace.bind(this, id, old) }, LEASE_BYTES);
    if (lease !== undefined) this.raiseLastId(id);
    this.#replace(id, lease);
  }

  #replace(id: number, lease: Lease | undefined): void {
    const old = this.get(id);
    if (old !== undefined && old.deadline !== Infinity) this.#byDeadline.delete(old);
    if (lease !== undefined) this.#byId.put(lease);
    else if (old !== undefined) this.#byId.delete(old);
    if (lease !== undefined && lease.deadline !== Infinity) this.#byDeadline.put(lease);
    if ((old === undefined) !== (lease === undefined)) this.checksum ^= hashOfLease(id);
    this.#host.bytes += bytesOf(lease) - bytesOf(old);
  }

  // --- Snapshots -------------------------------------------------------------------------------------------

  get recordCount(): number {
    return this.size;
  }

  /** Takes O(1). */
  records(): Generator<StateRecord, void> {
    return recordsOf(this.#time, this.#lastId, this.#byId.fork());
  }

  digest(): Iterable<DigestTerm> {
    return termsOf(this.records());
  }

  restore(reader: ByteReader, type: number): void {
    if (type === RECORD_TYPE.lease) return this.#restoreLease(reader);
    this.#time = reader.varint('the lease time');
    this.#lastId = reader.varint('the last lease ID');
  }

  #restoreLease(reader: ByteReader): void {
    const id = reader.varint('a lease ID');
    const ttl = reader.varint('the TTL of a lease');
    const deadline = reader.varint('the deadline of a lease') || Infinity;
    const owner = reader.string('the owner of a lease');
    if (id === 0 || id > this.#lastId || this.get(id) !== undefined)
      reader.fail(`corrupt snapshot: invalid lease ID ${id}`);
    this.#replace(id, { id, ttl, owner, deadline });
  }
}

/** Shards compare these hashes, so all releases must compute the same. */
export function hashOfLease(id: number): number {
  return finish(mix(mix(0, id | 0), Math.floor(id / 2 ** 32)));
}

function bytesOf(lease: Lease | undefined): number {
  return lease === undefined ? 0 : LEASE_BYTES + lease.owner.length;
}

function* recordsOf(time: number, lastId: number, leases: Tree<Lease>): Generator<StateRecord, void> {
  if (time === 0 && lastId === 0) return;
  const writer = new ByteWriter(RECORD_BYTES);
  writer.varint(time);
  writer.varint(lastId);
  yield { type: RECORD_TYPE.leaseCounters, body: writer.view().toString('latin1') };
  for (let at = 0; at < leases.size; at++) {
    const { id, ttl, deadline, owner } = leases.at(at) as Lease;
    writer.truncate(0);
    writer.varint(id);
    writer.varint(ttl);
    writer.varint(deadline === Infinity ? 0 : deadline);
    writer.string(owner);
    yield { type: RECORD_TYPE.lease, body: writer.view().toString('latin1') };
  }
}

function* termsOf(records: Iterable<StateRecord>): Generator<DigestTerm, void> {
  for (const { type, body } of records)
    yield digestTermOf({ body: (type === RECORD_TYPE.lease ? 'lease' : 'leaseCounters') + body });
}
