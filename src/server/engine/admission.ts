/**
 * Decides which requests may run, and accounts for the memory of those that were accepted.
 *
 * Backpressure, free memory and the cluster version are checked when a request is submitted. Slot ownership
 * (`gate.ts`) and permissions (`permission.ts`) are checked when a read runs, or just before a write is
 * proposed. Those checks are exact: nothing is proposed after a change of users or slots until that change is
 * applied, and a new leader proposes nothing until it has applied all earlier entries.
 *
 * A request that fails a check is replaced by its error reply, which keeps its position.
 */
import { heapBytes } from '../../memory/heap.ts';
import { UNLIMITED } from '../../store/budget.ts';
import type { StateMachine } from '../../store/state-machine.ts';
import { busy, versionError } from '../errors.ts';
import type { Batch, WriteBatch } from './batch.ts';
import { Eviction, type HeapLimits } from './eviction.ts';
import { WRONG_SHARD, checkOwnership, mayBeStale } from './gate.ts';
import {
  isRetry,
  isWrite,
  type Lane,
  permitted,
  rejectedWith,
  type Request,
  sizeOf,
  unknownOption,
  unknownToLeader,
  unreadable,
} from './request.ts';
import { dryRunRequests } from './dry-run.ts';

/** Limit on the bytes of accepted requests without a reply. Beyond it, new requests get -BUSY. */
export const PENDING_BYTES_MAX: number = Math.min(64 * 1024 * 1024, Math.floor(heapBytes() / 6));

export interface AdmissionOptions {
  readonly store: StateMachine;
  /** The capacity of this process for data; unlimited if missing. */
  readonly heap?: HeapLimits | undefined;
  /** Returns the nodes with the least capacity. */
  readonly smallest?: () => readonly string[];
  /** The id of this Raft group. */
  readonly clusterId?: string;
  /** See `Engine.versionRises`. */
  readonly versionRises?: () => boolean;
}

export class Admission {
  readonly eviction: Eviction;
  readonly #store: StateMachine;
  readonly #clusterId: string;
  readonly #versionRises: () => boolean;
  #pendingBytes = 0;

  constructor({
    store,
    heap,
    smallest = () => [],
    clusterId = '',
    versionRises = () => false,
  }: AdmissionOptions) {
    this.#versionRises = versionRises;
    this.#store = store;
    this.#clusterId = clusterId;
    this.eviction = new Eviction({
      store,
      heap: heap ?? null,
      smallest,
      pendingBytes: () => this.#pendingBytes,
    });
  }

  get pendingBytes(): number {
    return this.#pendingBytes;
  }

  /** Whether this shard rejects requests until it is recovered. */
  get isShardStale(): boolean {
    return mayBeStale(this.#store.shard, this.#clusterId);
  }

  reserve(bytes: number): void {
    this.#pendingBytes += bytes;
  }

  release(bytes: number): void {
    this.#pendingBytes -= bytes;
  }

  /** Returns the error reply for a new request of `bytes`, or null if it is accepted. */
  onSubmit(lane: Lane, request: Request, bytes: number): string | null {
    const pending = this.#pendingBytes;
    if (pending > 0 && pending + bytes > PENDING_BYTES_MAX && request.kind !== 'text') return busy(pending);
    return this.eviction.memoryError(request, bytes) ?? this.#formatError(lane, request);
  }

  #formatError(lane: Lane, request: Request): string | null {
    const { format } = this.#store;
    const error = unknownOption(request, format) ?? (lane === 'log' ? unreadable(request, format) : null);
    if (error === null || unknownToLeader(request, format) === null) return error;
    return versionError(error, this.#versionRises());
  }

  /** Checks the slots of all requests, and the permissions for the writes. */
  onPropose(batch: WriteBatch): void {
    this.checkSlots(batch);
    const { requests } = batch;
    for (let at = 0; at < requests.length; at++) {
      const request = requests[at] as Request;
      if (!isWrite(request) || batch.isWrongShard(request)) continue;
      const allowed = permitted(request);
      if (allowed !== request) this.#replace(batch, at, allowed);
    }
  }

  /** Marks or rejects the requests that this shard must not run. */
  checkSlots(batch: Batch): void {
    const store = this.#store;
    if (!store.shard.isStrict(store.meta) && !store.shard.isFenced) return;
    for (const [at, request] of batch.requests.entries()) {
      const { order } = request.client;
      const verdict = checkOwnership(store, this.#clusterId, request);
      if (verdict === WRONG_SHARD || order?.isCut === true) {
        (batch.wrongShard ??= new Map()).set(request, verdict === WRONG_SHARD);
        if (order !== undefined) order.isCut = true;
      } else if (verdict !== null) this.#replace(batch, at, rejectedWith(verdict, request));
    }
  }

  /** Rejects the writes that fail in a dry run. `inFlight`: the batches that are proposed and not applied. */
  dryRun(batch: WriteBatch, inFlight: readonly WriteBatch[]): void {
    const expected = inFlight.reduce((sum, { growth }) => sum + growth, 0);
    const { errors, growth } = dryRunRequests(
      this.#store,
      batch.requests.filter((request) => !batch.isWrongShard(request) && !isRetry(request)),
      batch.time,
      (grown) => this.eviction.allowance(expected + grown) ?? UNLIMITED,
    );
    batch.growth = growth;
    if (errors.size === 0) return;
    for (const [at, request] of batch.requests.entries()) {
      const error = errors.get(request);
      if (error !== undefined) this.#replace(batch, at, rejectedWith(error, request));
    }
  }

  #replace(batch: Batch, at: number, request: Request): void {
    const difference = sizeOf(request) - sizeOf(batch.requests[at] as Request);
    batch.requests[at] = request;
    batch.bytes += difference;
    this.#pendingBytes += difference;
  }
}
