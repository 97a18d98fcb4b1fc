/** Completes batches: runs their requests against the store or rejects them, and notifies their clients. */
import { meter } from '../../store/base/meter.ts';
import type { Rejection } from '../../raft/types.ts';
import { applyOperations, applyWrite, type CallObserver, likelyKey } from '../../store/apply-batch.ts';
import { type Call, readFormOf } from '../../store/command.ts';
import { prefetch, PREFETCHED_MAX } from '../../store/keyspace/prefetch.ts';
import type { StateMachine } from '../../store/state-machine.ts';
import type { Activity } from '../activity/activity.ts';
import type { Clock } from '../clock.ts';
import { busy, diskFull } from '../errors.ts';
import type { Admission } from './admission.ts';
import type { Batch, Slice, WriteBatch } from './batch.ts';
import { runOrWait } from './blocked-clients.ts';
import type { EntryWaits } from './entry-waits.ts';
import {
  type Client,
  isRetry,
  isWrite,
  permitted,
  replyNotRun,
  replyUnknown,
  type Request,
  slowCallsOf,
} from './request.ts';
import { recordRun } from './write-costs.ts';

/** Handles the request at a position of its batch. */
type RunAt = (request: Request, at: number) => boolean;

export class Executor {
  readonly #store: StateMachine;
  readonly #activity: Activity;
  readonly #admission: Admission;
  readonly #clock: Pick<Clock, 'monotonic'>;
  /** The last read that was denied or postponed instead of being run. */
  #skipped: Request | null = null;

  constructor(
    store: StateMachine,
    activity: Activity,
    admission: Admission,
    clock: Pick<Clock, 'monotonic'>,
  ) {
    this.#clock = clock;
    this.#store = store;
    this.#activity = activity;
    this.#admission = admission;
  }

  /**
   * Applies a committed batch that this node proposed. Other nodes run the same code: see `apply-batch.ts`.
   */
  runEntry(batch: WriteBatch): void {
    const store = this.#store;
    store.beginEntry(batch.index, batch.time, batch.format);
    applyOperations(store, batch.upkeep, batch.format);
    this.#run(batch, batch.waits, batch.slice, (request) => {
      if (request.kind === 'text' || request.kind === 'watch' || !isWrite(request))
        return this.#read(request, store.time);
      if (request.kind === 'command' && request.waits !== undefined)
        return runOrWait(store, request, request.waits, store.time);
      const { client, database = 0 } = request;
      const observer = request.kind === 'transaction' ? this.#observer(client) : undefined;
      if (applyWrite(store, request, client.reply, database, batch.format, observer)) client.repeated?.();
      return true;
    });
    batch.waits?.end();
    store.endEntry();
  }

  /** `timeOf`: returns the time at which a request sees the keys. */
  runReads(batch: Batch, timeOf: (request: Request) => number): void {
    this.#run(batch, null, null, (request) => this.#read(request, timeOf(request)));
  }

  /** Rejects a batch that was not appended to the log. Each client learns what it can do instead. */
  reject(batch: Batch, reason: Rejection): void {
    const isRedirected = reason === 'notLeader' || reason === 'transferring';
    this.#complete(batch, (request) => {
      if (request.kind === 'text' || isRedirected || isRetry(request)) replyNotRun(request);
      else request.client.reply.error(reason === 'busy' ? busy(this.#admission.pendingBytes) : diskFull());
      return true;
    });
  }

  /** Gives up a proposed batch. The next leader may still commit it, so the outcome of writes is unknown. */
  abandon(batch: WriteBatch): void {
    this.#complete(batch, (request) => {
      if (batch.isWrongShard(request)) replyNotRun(request);
      else if (isWrite(request)) replyUnknown(request.client);
      else replyNotRun(request);
      return true;
    });
  }

  /** Returns false if the client blocks. */
  #read(submitted: Request, now: number): boolean {
    const store = this.#store;
    const request = permitted(submitted);
    const { client, database } = request;
    switch (request.kind) {
      case 'command':
        if (request.waits !== undefined) return runOrWait(store, request, request.waits, now);
        store.read(readFormOf(request.command), request.args, client.reply, now, database);
        break;
      case 'transaction': {
        const calls = readFormsOf(request.calls);
        store.readTransaction(calls, request.watches, client.reply, now, this.#observer(client), database);
        break;
      }
      case 'watch':
        this.#watch(request);
        break;
      case 'text':
        this.#skipped = submitted;
        request.write(client.reply);
        break;
    }
    return true;
  }

  #watch({ client, keys, database }: Extract<Request, { kind: 'watch' }>): void {
    const store = this.#store;
    client.watched?.(keys.map((key) => ({ key, version: store.version(key, store.time, database) })));
    client.reply.ok();
  }

  #observer(client: Client): CallObserver {
    const activity = this.#activity;
    return {
      starts: (command) => activity.starts(command),
      ran: (args, failed) => activity.ran(args, client, failed),
    };
  }

  /** Runs the requests of the batch, and records them in the statistics. */
  #run(
    batch: Batch,
    waits: EntryWaits | null,
    slice: Slice | null,
    run: (request: Request) => boolean,
  ): void {
    const store = this.#store;
    const activity = this.#activity;
    const { requests, wrongShard } = batch;
    store.readBytes = this.#admission.eviction.readBytes;
    activity.begin();
    const runOne = (request: Request, at: number): boolean => {
      if (at % PREFETCHED_MAX === 0)
        prefetch(store.databases.at(request.database ?? 0), requests, at, likelyKey);
      if (wrongShard?.has(request) === true) return redirect(request, wrongShard.get(request) === true);
      if (request.kind === 'transaction') {
        activity.transactionStarts();
        run(request);
        activity.transactionRan(request.calls, request.client);
        return true;
      }
      if (request.kind !== 'command') return run(request);
      if (waits !== null && request.waits?.inEntry !== undefined)
        return waits.run(request, request.waits.inEntry);
      activity.starts(request.command);
      const replied = run(request);
      if (replied) activity.ran(request.args, request.client);
      return replied;
    };
    this.#complete(batch, slice === null ? runOne : this.#timed(batch, slice, runOne), waits !== null);
    this.#skipped = null;
    activity.end();
  }

  /** Returns a function like `run` that records the time of slow requests in the slice. */
  #timed(batch: Batch, slice: Slice, run: RunAt): RunAt {
    return (request, at) => {
      if (slowCallsOf(request) === 0 || batch.isWrongShard(request)) return run(request, at);
      const startedAt = this.#clock.monotonic();
      const replied = run(request, at);
      if (this.#skipped !== request) recordRun(slice, request, this.#clock.monotonic() - startedAt);
      return replied;
    };
  }

  /**
   * `reply`: returns false if the client blocks instead of getting a reply. `servesBlocked`: whether clients
   * that block inside the entry are served after each request.
   */
  #complete(batch: Batch, reply: RunAt, servesBlocked = false): void {
    this.#admission.release(batch.bytes);
    const counts = new Map<Client, number>();
    const { requests } = batch;
    for (let at = 0, replied = 0; at < requests.length; at++) {
      const request = requests[at] as Request;
      meter.largeBytes = 0;
      if (reply(request, at)) replied++;
      if (meter.largeBytes > 0) request.client.allocated?.(meter.largeBytes);
      if (servesBlocked) this.#store.serveWaiting();
      // The requests of a pipeline are counted together.
      if (replied === 0 || (at + 1 < requests.length && requests[at + 1]?.client === request.client))
        continue;
      counts.set(request.client, (counts.get(request.client) ?? 0) + replied);
      replied = 0;
    }
    for (const [client, count] of counts) client.settled(count);
  }
}

function readFormsOf(calls: readonly Call[]): readonly Call[] {
  if (!calls.some(({ command }) => command.write)) return calls;
  return calls.map(({ command, args }) => ({ command: readFormOf(command), args }));
}

function redirect(request: Request, isOwnSlot: boolean): true {
  if (isOwnSlot && request.client.elsewhere !== undefined) request.client.elsewhere();
  else replyNotRun(request);
  return true;
}
