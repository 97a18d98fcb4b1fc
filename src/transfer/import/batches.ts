/** Writes the commands of an import to the cluster in batches, each with the position after it. */
import type { TargetCapabilities } from '../../files/load.ts';
import { type Command, requestBytes, splitCommand } from '../../formats/commands.ts';
import type { ReaderOptions } from '../../formats/format.ts';
import { checkOwnCommand, described } from '../../formats/replay/checks.ts';
import { isAlreadyRecorded, ProducerReplay } from '../../formats/replay/producers.ts';
import { bySlot } from '../../formats/replay/slots.ts';
import { inUsualForm, withOneCondition } from '../../formats/replay/usual-forms.ts';
import { CliError } from '../../common/cli-error.ts';
import { ReplyError } from '../../resp-client/replies.ts';
import { keyReferences } from '../../store/key-specs.ts';
import { dataCommandOf } from '../../store/table.ts';
import type { Copier, Rejection } from '../cluster/copier.ts';
import type { Subject } from '../cluster/left-out.ts';
import type { Reporter } from '../reporter.ts';

const BATCH_COMMANDS_MAX = 2000;
export const BATCH_BYTES_MAX: number = 1024 * 1024;
/** A larger command is checked against the cluster's limit on the size of a request. */
const SMALL_BYTES_MAX = 1024;

/** A point in the source. Only a transaction of the source that exceeds a batch is split. */
export interface Position {
  /** Returns the text that the cluster stores, after `done` further commands. */
  textAfter(done: number): string;
  /** Called when everything before this point is committed. */
  committed?(): void;
}

/** A command, and the position after it. */
interface Step {
  readonly args: Command | null;
  readonly database: number;
  readonly bytes: number;
  position: Position;
  done: number;
}

export interface ImportSession {
  readonly copier: Copier;
  readonly abilities: TargetCapabilities;
  readonly reporter: Reporter;
}

export class Batches {
  readonly reading: ReaderOptions;
  readonly #session: ImportSession;
  readonly #source: string;
  readonly #producers: ProducerReplay;
  /** The databases that the cluster is known to have. */
  readonly #databases = new Set<number>();
  #steps: Step[] = [];
  #bytes = 0;
  #position: Position;
  /** The commands that were added since `#position`, and how many of them an earlier run has committed. */
  #done = 0;
  #skipped: number;
  #inFlight: Promise<void> = Promise.resolve();

  constructor(session: ImportSession, source: string, position: Position, skipped = 0) {
    const { abilities, reporter } = session;
    this.#session = session;
    this.#source = source;
    this.#position = position;
    this.#skipped = skipped;
    this.#producers = new ProducerReplay(true, abilities);
    this.reading = {
      check: false,
      leaveOut: (what, _offset, key) => reporter.leaveOut(what, key === undefined ? [] : [key]),
      warn: (warning) => reporter.warn(warning),
    };
  }

  get isFull(): boolean {
    return this.#steps.length >= BATCH_COMMANDS_MAX || this.#bytes >= BATCH_BYTES_MAX;
  }

  /** Adds a command in the form in which Redis replicates it. */
  add(replicated: Command, database: number): void {
    const usual = inUsualForm(replicated, true);
    const accepted = withoutConditions(usual);
    for (const command of this.#producers.commandsFor(accepted, 0, this.reading))
      if (this.#session.abilities.bySlot !== true) this.#push(command, database);
      else for (const part of bySlot(command)) this.#push(part, database);
  }

  #push(command: Command, database: number): void {
    for (const args of splitCommand(command)) {
      if (++this.#done <= this.#skipped) continue;
      const bytes = requestBytes(args);
      this.#steps.push({ args, database, bytes, position: this.#position, done: this.#done });
      this.#bytes += bytes;
    }
  }

  /** Marks the end of a command or transaction of the source. */
  reach(position: Position): void {
    this.#position = position;
    this.#done = this.#skipped = 0;
    const last = this.#steps.at(-1);
    if (last === undefined) this.#steps.push({ args: null, database: 0, bytes: 0, position, done: 0 });
    else [last.position, last.done] = [position, 0];
  }

  /** Sends the full batches and, with `all`, the rest. The last one may still be in flight afterwards. */
  async flush(all: boolean): Promise<void> {
    const isDue = (): boolean => this.isFull || (all && this.#steps.some(({ done }) => done === 0));
    while (isDue()) {
      const batch = this.#take();
      await this.#inFlight;
      this.#inFlight = this.#commit(batch);
      this.#inFlight.catch(this.#session.copier.fail);
    }
  }

  /** Commits everything up to the position. */
  async finish(position: Position): Promise<void> {
    this.reach(position);
    await this.drain();
  }

  /** Commits everything up to the last position that was reached. */
  async drain(): Promise<void> {
    await this.flush(true);
    await this.#inFlight;
  }

  #take(): Step[] {
    let [count, complete, bytes] = [0, 0, 0];
    for (const step of this.#steps) {
      if (count === BATCH_COMMANDS_MAX || (count > 0 && bytes + step.bytes > BATCH_BYTES_MAX)) break;
      bytes += step.bytes;
      count++;
      if (step.done === 0) complete = count;
    }
    const batch = this.#steps.splice(0, complete || count);
    for (const step of batch) this.#bytes -= step.bytes;
    return batch;
  }

  /** Halves a rejected batch, until it fits the limits of a request or only the culprit is left. */
  async #commit(steps: readonly Step[]): Promise<void> {
    const last = steps.at(-1) as Step;
    const text = last.position.textAfter(last.done);
    const rejection = await this.#send(steps, text);
    if (rejection === null) return last.position.committed?.();
    const middle = steps.length >> 1;
    if (middle > 0) {
      await this.#commit(steps.slice(0, middle));
      return this.#commit(steps.slice(middle));
    }
    const { error, isOfCommand } = rejection;
    const what = `${described(last.args ?? [])} at position ${text}, which the cluster rejects (${error.text})`;
    if (!isOfCommand) throw new CliError(`the import stopped at ${what}; ${remedyFor(error.code)}`);
    if (!isAlreadyRecorded(error.text)) this.#session.reporter.leaveOut(what, subjectsOf(last.args ?? []));
    return this.#commit([{ ...last, args: null }]);
  }

  /**
   * Checks first what a node rejects outside the log, because such an error does not roll the transaction
   * back.
   */
  async #send(steps: readonly Step[], position: string): Promise<Rejection | null> {
    const { copier, abilities } = this.#session;
    const commands: Command[] = [];
    let selected = -1;
    for (const { args, database, bytes } of steps) {
      if (args === null) continue;
      const objection = bytes > SMALL_BYTES_MAX ? abilities.objection(args) : checkOwnCommand(args);
      if (objection !== null) return { error: new ReplyError(`it ${objection}`), isOfCommand: true };
      if (!this.#databases.has(database)) {
        const problem = await abilities.missingCapacity(database);
        if (problem !== null) return { error: new ReplyError(problem), isOfCommand: false };
        this.#databases.add(database);
      }
      if (database !== selected) commands.push(['SELECT', String((selected = database))]);
      commands.push(args);
    }
    return copier.commit(commands, this.#source, position);
  }
}

/** The conditions of a replicated command were true. A large SET can be split only without them. */
function withoutConditions(args: Command): Command {
  const name = args[0]?.toUpperCase();
  if (name === 'HPEXPIREAT') return withOneCondition(args);
  return name === 'SET' && args.length === 4 && /^[nx]x$/i.test(args[3] ?? '') ? args.slice(0, 3) : args;
}

/** The first argument of an unknown command counts as its key. */
function subjectsOf(args: Command): readonly Subject[] {
  if (args[0]?.toUpperCase() === 'FUNCTION') return [null];
  const command = dataCommandOf(args);
  return command === undefined
    ? args.slice(1, 2)
    : keyReferences(command, args).flatMap(({ position }) => args[position] ?? []);
}

function remedyFor(code: string): string {
  const remedy =
    code === 'OOM' ? 'give the nodes more --memory or disk space, or raise maxmemory' : 'remove the cause';
  return `${remedy}, then run this command again`;
}
