/** Runs a script or a function for a client. Shared by EVAL and FCALL. */
import { reportStop } from '../budget.ts';
import { type Context, inputOf, memoryStateIn } from '../context.ts';
import { FORMAT_OF, followsRedis8 } from '../entry-format.ts';
import { OUT_OF_MEMORY, rejectWith } from '../errors.ts';
import { parseInteger } from '../base/integer.ts';
import { noReply, type ReplyWriter } from '../reply.ts';
import { type CommandFinder, ScriptCalls } from './calls.ts';
import { ENTRY_FULL, ENTRY_FULL_NOT_APPLIED } from '../script-budget.ts';
import type { Invocation, Prepared } from './engine.ts';
import type { ScriptFlag } from './host.ts';
import { Recording } from '../recording.ts';
import { meter, RequestStopped } from '../base/meter.ts';
import { keyStepsOf } from '../estimate.ts';

export const WRITES_FROM_RO = 'ERR Can not execute a script with write flag using *_ro command.';

/** Parses the keys and arguments that follow the script or function. */
export function readCounts(
  args: readonly string[],
  notANumber: string,
): { readonly keys: readonly string[]; readonly rest: readonly string[] } {
  const count = parseInteger(args[2] ?? '');
  if (count === undefined) rejectWith(notANumber);
  if (count > args.length - 3) rejectWith("ERR Number of keys can't be greater than number of args");
  if (count < 0) rejectWith("ERR Number of keys can't be negative");
  const end = 3 + Number(count);
  return { keys: args.slice(3, end), rest: args.slice(end) };
}

/** A request to run a script or function. */
export interface ScriptRun {
  readonly finder: CommandFinder;
  readonly context: Context;
  readonly reply: ReplyWriter;
  readonly name: string;
  /** The argument that names the script: its text, its hash or the function's name. */
  readonly given: string;
  readonly keys: readonly string[];
  readonly args: readonly string[];
  /** Null if the script has no shebang line. */
  readonly flags: ReadonlySet<ScriptFlag> | null;
  /** Whether the run was requested by a read-only (_RO) command. */
  readonly readOnly: boolean;
}

/**
 * Compiles or loads code, and charges the log entry's step budget for it. Returns an error if that budget is
 * exhausted.
 */
export function codeFor<Code>(
  context: Context,
  text: string,
  prepare: (text: string, followsRedis8: boolean) => Prepared<Code>,
): Code | string {
  // Before log format 5, compiling or loading code is not charged to the step budget.
  if (context.format < FORMAT_OF.scriptLimits) return prepare(text, false).code;
  if (context.scripts.full) {
    context.rejections += 1;
    return entryFull(context);
  }
  const prepared = prepare(text, followsRedis8(context));
  context.scripts.payFor(text, prepared);
  return prepared.code;
}

/**
 * Returns the error for a script when the entry's step budget is exhausted. If the request can be rolled
 * back, throws to abort it instead.
 */
function entryFull({ canRollBack }: Context): string {
  if (canRollBack) throw new RequestStopped('entry', 0, ENTRY_FULL_NOT_APPLIED);
  return ENTRY_FULL;
}

/** Returns the error for a script that was stopped by a limit, or throws to abort the whole request. */
function stopped(context: Context, stop: RequestStopped, wrote: boolean): string {
  const { canRollBack, format } = context;
  const { reason, text } = stop;
  if (reason === 'memory' || reason === 'data' || reason === 'work' || reason === 'full') throw stop;
  if (reason === 'locked') {
    if (canRollBack) throw stop;
    context.rejections += 1;
    return text;
  }
  const isSetting = reason === 'steps' && format >= FORMAT_OF.scriptStepLimit;
  const setting = reason === 'compute' ? 'script-compute-limit' : isSetting ? 'script-step-limit' : null;
  const remedy = `Do less in one call${setting === null ? '' : `, or raise ${setting}`}.`;
  if (canRollBack) throw new RequestStopped(reason, 0, `${text}; not applied. ${remedy}`);
  return reportStop(reason, `${text}${wrote ? '; what it wrote before stays written' : ''}. ${remedy}`);
}

const recording = new Recording();

/** Runs the code and writes its reply, or rejects the run with an error. */
export function runFor(
  { finder, context, reply, name, given, keys, args, flags, readOnly }: ScriptRun,
  run: (invocation: Invocation, reply: Recording) => number,
): void {
  const memory = memoryStateIn(context);
  const full = flags?.has('allow-oom') !== true && inputOf(context, memory !== 'available');
  const isExhausted = context.format >= FORMAT_OF.dataLimits && inputOf(context, memory === 'exhausted');
  const noWrites = flags?.has('no-writes') === true;
  let rejection: string | null = null;
  if (readOnly && flags !== null && !noWrites) rejection = WRITES_FROM_RO;
  else if (full && flags !== null && !noWrites) rejection = OUT_OF_MEMORY;
  else if (context.scripts.full) rejection = entryFull(context);
  if (rejection !== null) {
    if (rejection !== WRITES_FROM_RO) context.rejections += 1;
    reply.error(rejection);
    return;
  }
  const host = new ScriptCalls(finder, context, {
    readOnly: readOnly || noWrites,
    full,
    isExhausted,
    keys,
    args,
  });
  const keySteps = keyStepsOf(keys, context.keyspace);
  const steps = run({ name, keys, args, host }, recording);
  const { scriptHistory } = context.keyspace;
  scriptHistory.record(given, steps, keySteps, host.addedElements);
  // Clients send a script's text once, and then its hash.
  if (name !== given) scriptHistory.record(name, steps, keySteps, host.addedElements);
  const reason = host.stop?.reason;
  context.scripts.spend(steps, steps > host.stepLimit || reason === 'work' || reason === 'compute');
  if (host.stop !== null) return reply.error(stopped(context, host.stop, host.wrote));
  // The script's first command that needs memory was rejected. A retry may succeed once memory has been
  // freed.
  if (full && !host.wrote && recording.isError(OUT_OF_MEMORY)) context.rejections += 1;
  try {
    // The reply's strings were copied out of the interpreter, so none of them is shared with the store's
    // data.
    meter.charge(recording.bytes);
    if (reply !== noReply) recording.replay(reply);
  } finally {
    recording.clear();
  }
}
