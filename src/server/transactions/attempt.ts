/**
 * One attempt of two-phase commit, as its manager runs it. See `store/transactions/messages.ts`.
 *
 * Deadlock is impossible: the first attempt prepares all shards concurrently and waits for no slot lock.
 * After a conflict, the shards are prepared in the order of their names.
 */
import { ByteReader } from '../../store/base/bytes.ts';
import type { Watch } from '../../store/command.ts';
import { encodedError } from '../../store/encoding/encoded-reply.ts';
import { mayBeSlow } from '../../store/estimate.ts';
import { keptBytesMaxOf, NOT_KEPT_NOT_APPLIED, type Once } from '../../store/replicated/exactly-once.ts';
import { joined, type Ranges } from '../../store/slots/ranges.ts';
import { keySlot } from '../../store/slots/slot.ts';
import { callOfPrepare } from '../../store/commands/two-phase-commit.ts';
import type { Vote } from '../../store/transactions/messages.ts';
import { authorOf, type Client } from '../engine/request.ts';
import { sizeOf } from '../engine/estimates.ts';
import { errorCodeOf } from '../errors.ts';
import { BUFFERED_REPLY_BYTES_MAX } from '../routing/leader.ts';
import { crossShardReplyTooLong, type GatheredReplies } from './gathered-replies.ts';
import type { Outbox } from './outbox.ts';
import { type Failure, type Participants, readHead, rejected } from './participants.ts';
import { Part, partsOf, WATCH_FAILED } from './parts.ts';
import type { Conclusion, Piece } from './plan.ts';

/** The locks of a large request last 1 ms longer for each this many bytes. */
const BYTES_PER_TIMEOUT_MS = 4096;
const NO_PIECES = new Part();

/** What the attempts of one manager share. */
export interface AttemptContext {
  readonly participants: Participants;
  readonly outbox: Outbox;
  readonly newId: () => string;
  /** The last known epoch of each coordinator. */
  readonly epochs: Map<string, number>;
  /** The memory of the requests and replies of all open attempts. */
  heldBytes: number;
}

export interface AttemptOptions {
  readonly client: Client;
  /** The owner of the first is the coordinator. */
  readonly slots: readonly number[];
  readonly watches: readonly Watch[];
  readonly once: Once | null;
  /** Whether to wait for locked slots. The shards are then prepared in name order, which avoids deadlock. */
  readonly waits: boolean;
  readonly timeoutMs: number;
  /** Missing if the prepares have no pieces. */
  readonly replies?: GatheredReplies;
}

/** The coordinator already has an outcome for the idempotent write. */
export interface Finished {
  readonly reason: 'finished';
  readonly reply: Uint8Array;
  readonly isRepeated: boolean;
}

interface Participant {
  readonly name: string;
  readonly slots: Ranges;
  readonly watches: readonly Watch[];
  /** Whether the shard may hold a prepare that this manager still has to commit or abort. */
  mayBePrepared: boolean;
  /** The number of its last prepare, or 0. */
  number: number;
  part: Part;
  /** The replies of the pieces, or why none of them has run: a changed watch, or an error. */
  result: readonly Uint8Array[] | 'watch' | { readonly error: Uint8Array };
  replyBytes: number;
}

/** If several shards fail, the first of these reasons applies. */
const PRECEDENCE = [
  'finished',
  'rejected',
  'unavailable',
  'timeout',
  'conflict',
  'stale',
  'withheld',
] as const;

export class Attempt {
  readonly id: string;
  /** Whether a prepare has had a command whose time can grow with the data. */
  mayBeSlow = false;
  readonly #context: AttemptContext;
  readonly #options: AttemptOptions;
  readonly #epoch: number;
  /** Fixed at the start, because the slot map may change. */
  readonly #owners = new Map<number, string>();
  /** In name order. */
  readonly #participants: readonly Participant[];
  readonly #coordinator: Participant;
  #time = 0;
  #heldBytes = 0;

  constructor(context: AttemptContext, options: AttemptOptions) {
    this.#context = context;
    this.#options = options;
    this.id = context.newId();
    for (const slot of options.slots) this.#owners.set(slot, context.participants.ownerOf(slot));
    const watches = Map.groupBy(options.watches, ({ key }) => this.#ownerOf(keySlot(key)));
    const participants = Array.from(
      Map.groupBy(options.slots, this.#ownerOf),
      ([name, slots]): Participant => ({
        name,
        slots: joined(slots.map((slot) => [slot, slot])),
        watches: watches.get(name) ?? [],
        mayBePrepared: false,
        number: 0,
        part: NO_PIECES,
        result: [],
        replyBytes: 0,
      }),
    );
    this.#coordinator = participants[0] as Participant;
    this.#participants = participants.sort((one, other) => (one.name < other.name ? -1 : 1));
    this.#epoch = context.epochs.get(this.#coordinator.name) ?? 0;
  }

  get shards(): string[] {
    return this.#participants.map(({ name }) => name);
  }

  /** Whether the coordinator has confirmed that the idempotent write has not run yet. */
  get isCoordinatorPrepared(): boolean {
    return this.#coordinator.number !== 0;
  }

  readonly #ownerOf = (slot: number): string => {
    const owner = this.#owners.get(slot);
    if (owner === undefined) throw new Error(`a plan uses the slot ${slot}, which it has not declared`);
    return owner;
  };

  /**
   * Prepares the pieces in place of any earlier ones. Resolves to their replies, or to a conclusion if a
   * watch or a precondition has failed.
   */
  async prepare(pieces: readonly Piece[]): Promise<Uint8Array[] | Conclusion | Failure | Finished> {
    const parts = partsOf(pieces, this.#ownerOf);
    this.mayBeSlow ||= pieces.some(mayBeSlow);
    const changed = this.#participants.filter((participant) => {
      const [before, part] = [participant.part, parts.get(participant.name) ?? NO_PIECES];
      participant.part = part;
      return participant.number === 0 || !part.equals(before);
    });
    const gathered = this.#options.replies;
    gathered?.beginRound();
    const failure = (await this.#provideScripts(changed)) ?? (await this.#prepareAll(changed));
    if (failure !== null) return failure;
    if (gathered?.isExceeded === true) {
      const error = gathered.rejection(pieces.length);
      if (error !== null) return rejected(error);
      return gathered.isGranted ? this.#notForwarded : { reason: 'withheld' };
    }
    const replyBytes = this.#participants.reduce((sum, each) => sum + each.replyBytes, 0);
    if (replyBytes > BUFFERED_REPLY_BYTES_MAX) return rejected(crossShardReplyTooLong(replyBytes));
    if (this.#participants.some(({ result }) => result === 'watch'))
      return { reply: WATCH_FAILED, applies: false };
    const replies = Array.from<Uint8Array>({ length: pieces.length });
    let unmet: { readonly error: Uint8Array; readonly position: number } | undefined;
    for (const { part, result } of this.#participants) {
      if (result === 'watch') continue;
      if (!('error' in result)) part.insertReplies(result, replies);
      else if (firstPrecondition(part) <= (unmet?.position ?? Infinity))
        unmet = { error: result.error, position: firstPrecondition(part) };
    }
    return unmet === undefined ? replies : { reply: unmet.error, applies: false };
  }

  async #provideScripts(participants: readonly Participant[]): Promise<Failure | null> {
    for (const { name, part } of participants) {
      if (!part.pieces.some(({ command }) => command.group === 'scripting')) continue;
      const error = await this.#context.participants.provideScripts(
        name,
        part.request(this.#options.client, []),
      );
      if (error !== null) return rejected(error);
    }
    return null;
  }

  async #prepareAll(participants: readonly Participant[]): Promise<Failure | Finished | null> {
    const failures: (Failure | Finished | null)[] = [];
    if (this.#options.waits && !this.isCoordinatorPrepared)
      for (const participant of participants) {
        const failure = await this.#prepareAt(participant);
        if (failure !== null) return failure;
      }
    else failures.push(...(await Promise.all(participants.map((each) => this.#prepareAt(each)))));
    const rank = ({ reason }: Failure | Finished): number => PRECEDENCE.indexOf(reason);
    return failures.filter((each) => each !== null).sort((one, other) => rank(one) - rank(other))[0] ?? null;
  }

  async #prepareAt(participant: Participant): Promise<Failure | Finished | null> {
    const { client, once, waits, timeoutMs, replies } = this.#options;
    const { name, slots, part, number: replaces } = participant;
    const bytes = sizeOf(part.request(client, participant.watches));
    const prepare = callOfPrepare({
      id: this.id,
      coordinator: this.#coordinator.name,
      epoch: this.#epoch,
      slots,
      waits: waits && replaces === 0,
      timeoutMs: timeoutMs + Math.floor(bytes / BYTES_PER_TIMEOUT_MS),
      replaces,
      once: participant === this.#coordinator ? once : null,
      author: authorOf(client.identity),
    });
    this.#hold(bytes);
    const request = part.request(client, participant.watches, prepare);
    const reply = await this.#context.participants.send(
      name,
      request,
      waits ? 'dedicated' : 'priority',
      replies,
    );
    if (reply === null) return { reason: 'unavailable', shard: name };
    this.#hold(reply.length);
    const reader = new ByteReader(reply);
    const head = readHead(reader);
    if (head.type === 'error') return this.#failureOf(participant, head.text);
    const vote = JSON.parse(readHead(reader).text) as Vote;
    switch (vote.kind) {
      case 'conflict':
        return { reason: replaces === 0 ? 'conflict' : 'timeout' };
      case 'stale':
        this.#context.epochs.set(name, vote.epoch);
        return { reason: 'stale' };
      case 'finished':
        return { reason: 'finished', reply: reply.subarray(reader.offset), isRepeated: vote.isRepeated };
      case 'prepared':
        participant.mayBePrepared = true;
        participant.number = vote.number;
        participant.replyBytes = reply.length;
        this.#time = Math.max(this.#time, vote.time);
        return readResult(participant, reader, reply);
    }
  }

  /** Interprets an error that has come instead of a vote. Returns null if the reply was only measured. */
  #failureOf(participant: Participant, error: string): Failure | null {
    const code = errorCodeOf(error);
    if (code !== 'UNKNOWN' && code !== 'TOOLONG') return rejected(error);
    participant.mayBePrepared = true;
    if (code === 'UNKNOWN') return { reason: 'unavailable', shard: participant.name };
    return this.#options.replies?.isExceeded === true ? null : this.#notForwarded;
  }

  /** The replies of an RPC share its size limit. The attempt after a conflict has RPCs of its own. */
  get #notForwarded(): Failure {
    if (!this.#options.waits) return { reason: 'conflict' };
    return rejected(crossShardReplyTooLong(BUFFERED_REPLY_BYTES_MAX));
  }

  #hold(bytes: number): void {
    this.#heldBytes += bytes;
    this.#context.heldBytes += bytes;
  }

  /** Asks the coordinator to decide. If it commits, sends `commit` to the others without waiting for them. */
  async decide({ reply, applies, isRolledBack }: Conclusion): Promise<'decided' | 'unknown' | Failure> {
    const { outbox } = this.#context;
    const { once } = this.#options;
    const coordinator = this.#coordinator;
    const numbers = Object.fromEntries(this.#participants.map(({ name, number }) => [name, number]));
    const substitute = isRolledBack === true ? encodedError(NOT_KEPT_NOT_APPLIED) : null;
    const kept = once === null ? null : reply.length <= keptBytesMaxOf(once, true) ? reply : substitute;
    const { result, error, mayBeApplied } = await outbox.deliver(coordinator.name, {
      type: 'decide',
      id: this.id,
      numbers,
      applies,
      time: this.#time,
      reply: kept && Buffer.from(kept).toString('latin1'),
    });
    if (result !== undefined) coordinator.mayBePrepared = false;
    // If the coordinator may have a decision, the participants must not be aborted. If it has forgotten the
    // decision, they have all committed, and ignore an abort.
    if (applies && result !== null && (result !== undefined || mayBeApplied))
      for (const participant of this.#participants) participant.mayBePrepared = false;
    if (result !== undefined && result !== null) {
      if (applies) outbox.commit(this.id, coordinator.name, { numbers, time: result.time });
      return 'decided';
    }
    if (mayBeApplied && (applies || once !== null)) return 'unknown';
    if (result === null) return { reason: 'timeout' };
    return error === undefined ? { reason: 'unavailable', shard: coordinator.name } : rejected(error);
  }

  /** Aborts whatever is left, without waiting. Call exactly once. */
  end(): void {
    this.#context.heldBytes -= this.#heldBytes;
    for (const { name, mayBePrepared } of this.#participants)
      if (mayBePrepared) this.#context.outbox.abort(this.id, name);
  }
}

/** Reads the second element of the reply to a prepare. */
function readResult(participant: Participant, reader: ByteReader, reply: Uint8Array): Failure | null {
  const start = reader.offset;
  const { type, text } = readHead(reader);
  if (type === 'array') participant.result = participant.part.readReplies(reader, reply);
  else if (type !== 'error') participant.result = 'watch';
  // These errors are not the outcome of an idempotent write, so they must not be recorded.
  else if (['OOM', 'BUSY'].includes(errorCodeOf(text))) return rejected(text);
  else participant.result = { error: reply.subarray(start) };
  return null;
}

function firstPrecondition({ pieces, positions }: Part): number {
  return positions[pieces.findIndex(({ command }) => command.precondition !== undefined)] ?? Infinity;
}
