/**
 * Applies the messages of `messages.ts` in a shard, as a participant and as a coordinator.
 *
 * A prepare runs its calls in a *trial*, which is metered and then rolled back, and stores the writes that
 * ran. The commit runs those again and must get the same results, because the client already has the trial's
 * reply. Everything that a write can depend on is therefore fixed:
 *
 * | what | how |
 * |---|---|
 * | its keys | their slots are locked, also against expiry, eviction and the end of a lease |
 * | time, random numbers, number of databases | stored: see `Environment` |
 * | versions and fencing tokens | the trial's write numbers stay reserved |
 * | leases, settings, scripts, functions, users | recorded: see `TransactionTable.input` |
 * | memory and script steps | the commit is not metered; its memory is reserved |
 */
import type { CallObserver } from './apply-batch.ts';
import { ByteReader } from './base/bytes.ts';
import { invariant } from './base/invariant.ts';
import { jsonArgument } from './base/json-argument.ts';
import { type Call, decidesOutcome, type Watch } from './command.ts';
import { runsWritingScript } from './commands/on-behalf.ts';
import type { Context } from './context.ts';
import { writeEncodedReply } from './encoding/encoded-reply.ts';
import { loggedCommand } from './encoding/logged.ts';
import { FORMAT_OF } from './entry-format.ts';
import { keptBytesMaxOf, type Once, type Verdict } from './replicated/exactly-once.ts';
import { endLease } from './lease-effects.ts';
import type { ReplyWriter } from './reply.ts';
import { contains, without } from './slots/ranges.ts';
import { keySlot } from './slots/slot.ts';
import type { Commit, Decide, Message, Prepare, Resolve, Results, Vote } from './transactions/messages.ts';
import type { Environment, Prepared, PreparedWrite } from './transactions/prepared.ts';
import { mayUseAnySlot } from './slot-locks.ts';
import type { TransactionTable } from './transactions/table.ts';
import { footprintOf, KeyList } from './slots/footprint.ts';
import { LIMIT_ERRORS, limitText } from './limit-errors.ts';

/** A transaction as `StateMachine.executeTransaction` receives it, without its `kvorum.prepare`. */
export interface TrialRequest {
  readonly calls: readonly Call[];
  readonly watches: readonly Watch[];
  readonly reply: ReplyWriter;
  readonly observer: CallObserver;
  readonly database: number;
}

/** What a participant needs from `StateMachine`. */
export interface Runner {
  /** The context of writes. */
  readonly context: Context;
  /** The environment in which the next write of the open entry would run. */
  environment(): Environment;
  /** Runs a transaction and rolls it back. Calls `passed` before that, if its writes would be applied. */
  trial(environment: Environment, request: TrialRequest, passed: () => void): void;
  /** Runs a write without limits. `position`: its position among the writes of its transaction. */
  replay(environment: Environment, position: number, call: Call, database: number): void;
  checkOnce(once: Once): Verdict;
  recordOnce(once: Once, reply: string | null): void;
}

export class Participant {
  readonly #runner: Runner;
  readonly #context: Context;

  constructor(runner: Runner) {
    this.#runner = runner;
    this.#context = runner.context;
  }

  get #table(): TransactionTable {
    return this.#context.shard.transactions;
  }

  /** Returns the error for any message, or null if the shard accepts messages. */
  #stateError(): string | null {
    const { shard, format } = this.#context;
    const { state } = shard;
    if (state === null) return 'ERR this cluster is not a shard of a larger one';
    if (format < FORMAT_OF.crossShardTransactions) return 'ERR transactions across shards need log format 8';
    return state.clusterId === '' ? 'TRYAGAIN the shard is being recovered' : null;
  }

  #verdictOf({ once }: Prepare): Verdict {
    return once === null ? { kind: 'run' } : this.#runner.checkOnce(once);
  }

  // --- Prepare ---------------------------------------------------------------------------------------------

  prepare(prepare: Prepare, request: TrialRequest): void {
    const { reply } = request;
    const error = this.#stateError() ?? requestError(prepare, request);
    if (error !== null) return reply.error(error);
    const vote = (cast: Vote): void => {
      reply.array(2);
      reply.bulk(JSON.stringify(cast));
    };
    const objection = this.#objection(prepare);
    if (objection !== null) {
      vote(objection);
      return reply.bulk(null);
    }
    const verdict = this.#verdictOf(prepare);
    if (verdict.kind !== 'run') {
      vote({ kind: 'finished', isRepeated: verdict.kind === 'repeat' });
      if (verdict.kind === 'refuse') return reply.error(verdict.error);
      return writeEncodedReply(new ByteReader(Buffer.from(verdict.reply, 'latin1')), reply);
    }
    const { databases } = this.#context;
    const number = ++databases.writeNumber;
    vote({ kind: 'prepared', number, time: this.#table.advanceTime(this.#context.now) });
    const earlier = this.#table.prepared.get(prepare.id) ?? {
      ...this.#runner.environment(),
      leases: new Set<number>(),
    };
    const locked: Prepared = { ...earlier, ...prepare, number, writes: [], growth: 0 };
    this.#table.add(locked, databases);
    this.#table.add(this.#trial(locked, request), databases);
  }

  #objection({ id, coordinator, epoch, slots, replaces }: Prepare): Vote | null {
    const { shard } = this.#context;
    const table = this.#table;
    const earlier = table.prepared.get(id);
    if ((earlier?.number ?? 0) !== replaces || table.decisions.has(id)) return { kind: 'conflict' };
    if (shard.state?.isRetired === true || without(slots, shard.slots).length > 0)
      return { kind: 'conflict' };
    if (earlier !== undefined)
      return JSON.stringify(slots) === JSON.stringify(earlier.slots) ? null : { kind: 'conflict' };
    if (coordinator === shard.name && epoch < table.epoch) return { kind: 'stale', epoch: table.epoch };
    for (const [first, last] of slots)
      for (let slot = first; slot <= last; slot++)
        if (table.lockOf(slot) !== undefined) return { kind: 'conflict' };
    return null;
  }

  /** Returns the transaction with the writes to commit, and reserves their write numbers. */
  #trial(locked: Prepared, request: TrialRequest): Prepared {
    const context = this.#context;
    const { databases } = context;
    const { bytes, listener } = databases;
    const table = this.#table;
    const writes: PreparedWrite[] = [];
    let write: Omit<PreparedWrite, 'args'> | null = null;
    const observer: CallObserver = {
      starts(command) {
        request.observer.starts(command);
        if (!command.write) return;
        write = { database: context.keyspace.database, writeNumber: databases.writeNumber, inputs: [] };
        table.useInputs(write.inputs);
      },
      ran(args, failed) {
        if (write !== null) writes.push({ args, ...write });
        table.useInputs((write = null));
        request.observer.ran(args, failed);
      },
    };
    let prepared = locked;
    let reserved = locked.number;
    table.running = locked;
    // A few events, such as the calls of a script, are reported even if their request is rolled back.
    databases.listener = null;
    try {
      this.#runner.trial(locked, { ...request, observer }, () => {
        prepared = { ...locked, writes, growth: Math.max(0, databases.bytes - bytes) };
        reserved = databases.writeNumber;
      });
    } finally {
      databases.listener = listener;
      table.running = null;
      table.useInputs(null);
    }
    databases.writeNumber = reserved;
    return prepared;
  }

  // --- The other messages ----------------------------------------------------------------------------------

  receive(message: Message, reply: ReplyWriter): void {
    const error = this.#stateError();
    if (error !== null) return reply.error(error);
    this.#context.databases.writeNumber++;
    this.#table.advanceTime(Math.max(this.#context.now, 'time' in message ? message.time : 0));
    reply.bulk(jsonArgument(this.#apply(message)));
  }

  /**
   * Call instead of `receive` if an operator has skipped the message because it crashes the process. Unlocks
   * the slots without running the writes, which would otherwise be sent and crash again.
   */
  skip(message: Message): void {
    const prepared = 'id' in message ? this.#table.prepared.get(message.id) : undefined;
    if (prepared === undefined) return;
    // An abort runs nothing but the deferred ends of leases, so those must have caused the crash.
    if (message.type === 'abort' || message.type === 'resolve') prepared.leases.clear();
    this.#context.databases.writeNumber++;
    this.#finish(prepared, false);
  }

  #apply(message: Message): Results[Message['type']] {
    switch (message.type) {
      case 'decide':
        return this.#decide(message);
      case 'commit':
        return this.#commit(message);
      case 'abort':
        return this.#abort(message.id);
      case 'resolve':
        return this.#resolve(message);
      case 'forget':
        for (const id of message.ids) this.#table.decisions.delete(id);
        return null;
    }
  }

  #decide({ id, numbers, applies, reply }: Decide): Results['decide'] {
    const table = this.#table;
    const decision = table.decisions.get(id);
    if (decision !== undefined) return { time: decision.time };
    const prepared = table.prepared.get(id);
    const { name } = this.#context.shard;
    if (prepared?.coordinator !== name) return null;
    if (prepared.number !== numbers[name]) return this.#abort(id);
    if (this.#verdictOf(prepared).kind !== 'run') return this.#abort(id);
    if (prepared.once !== null)
      this.#runner.recordOnce(
        prepared.once,
        (reply?.length ?? 0) > keptBytesMaxOf(prepared.once, true) ? null : reply,
      );
    const { time } = table;
    if (applies) table.decisions.set(id, { numbers, time });
    this.#finish(prepared, applies);
    return { time };
  }

  #commit({ id, number }: Commit): Results['commit'] {
    const prepared = this.#table.prepared.get(id);
    if (prepared !== undefined) this.#finish(prepared, prepared.number === number);
    return { time: this.#table.time };
  }

  #abort(id: string): null {
    const prepared = this.#table.prepared.get(id);
    if (prepared !== undefined) this.#finish(prepared, false);
    return null;
  }

  #resolve({ id, epoch }: Resolve): Results['resolve'] {
    const table = this.#table;
    const decision = table.decisions.get(id);
    if (decision !== undefined) return decision;
    // Even if the prepare is here, a duplicate of it may still arrive.
    table.epoch = Math.max(table.epoch, epoch + 1);
    return this.#abort(id);
  }

  /** Runs the writes if `commits`, unlocks the slots, and catches up on what the locks have deferred. */
  #finish(prepared: Prepared, commits: boolean): void {
    const { databases, leases } = this.#context;
    for (const { database, key } of this.#table.takeSuspended(prepared))
      databases.at(database).suspendExpiry(key, false);
    if (commits) this.#replay(prepared);
    this.#table.delete(prepared, databases);
    for (const id of prepared.leases) if (leases.get(id) === undefined) endLease(this.#context, id);
  }

  #replay(prepared: Prepared): void {
    const { databases, shard } = this.#context;
    const { writeNumber } = databases;
    const table = this.#table;
    const hasLostSlots = without(prepared.slots, shard.slots).length > 0;
    table.running = prepared;
    for (const [position, write] of prepared.writes.entries()) {
      const command = loggedCommand(write.args, false);
      if (command === undefined)
        invariant(false, `unknown command ${write.args[0]} in a prepared transaction`);
      const call = { command, args: write.args };
      // A recovery may have given a locked slot to another shard.
      if (hasLostSlots && !footprintOf(call, new KeyList()).slots.every((slot) => shard.owns(slot))) continue;
      databases.writeNumber = write.writeNumber;
      table.useInputs(write.inputs);
      this.#runner.replay(prepared, position, call, write.database);
    }
    table.useInputs(null);
    table.running = null;
    databases.writeNumber = writeNumber;
  }
}

/**
 * Returns an error if the request could change anything that its locks do not protect. Ignores reads, because
 * followers don't have them.
 */
function requestError({ slots }: Prepare, { calls, watches }: TrialRequest): string | null {
  if (watches.some(({ key }) => !contains(slots, keySlot(key))))
    return 'ERR a watched key is outside of the slots of the transaction';
  const call = calls.find((each) => decidesOutcome(each.command) && !isConfined(each, slots));
  if (call === undefined) return null;
  return limitText(LIMIT_ERRORS.notAcrossShards, call.command.name.replace('|', ' '));
}

function isConfined(call: Call, slots: Prepare['slots']): boolean {
  const { isPreparable, keySpecs, wrappedCommand } = call.command;
  if (isPreparable === false || mayUseAnySlot(call)) return false;
  const used = footprintOf(call, new KeyList()).slots;
  if (used.length > 0) return used.every((slot) => contains(slots, slot));
  // A command whose arguments are malformed may name no key, and only replies with an error.
  const takesKeys = keySpecs.length > 0 && wrappedCommand === undefined;
  return takesKeys || isPreparable === true || runsWritingScript(call);
}
