/**
 * Runs the commands of a pipeline in order, each with its own outcome. Upstash's client pipelines unrelated
 * calls by default, so consecutive commands share a commit where they can: see `store/merged-calls.ts`.
 */
import { MERGED_COMMANDS_MAX } from '../../common/frame.ts';
import { type Call, mayWrite } from '../../store/command.ts';
import { FORMAT_OF } from '../../store/entry-format.ts';
import { END_OF_MERGED } from '../../store/merged-calls.ts';
import { resolve } from '../commands/table.ts';
import { type Caller, checkPermissions } from '../http/admission.ts';
import { runCommand } from '../http/command-endpoint.ts';
import { HttpError } from '../http/errors.ts';
import { bytesFrom } from '../http/json-bytes.ts';
import { canMerge, spansSlots } from '../http/merged-request.ts';
import { show, submitCommand, submitTransaction } from '../http/submission.ts';
import { errorIn, type Json } from '../json/json-reply.ts';
import { errorResponseOf, type Response, responseOf } from './reply.ts';

const NO_COMMAND = 'a command must be a JSON array of strings, numbers and booleans, with its name first';
const SKIPPED = 'TRYAGAIN not run, because the cluster could not serve an earlier command of this pipeline';

export function argumentsOf(command: unknown): string[] {
  if (!Array.isArray(command) || command.length === 0) throw new HttpError(400, 'ERR', NO_COMMAND);
  return command.map((item) => bytesFrom(typeof item === 'boolean' ? String(item) : item, NO_COMMAND));
}

/** Rethrows anything but the rejection of a request. */
export function rejectionOf(error: unknown): HttpError {
  if (error instanceof HttpError) return error;
  throw error;
}

export function isOutage({ code }: HttpError): boolean {
  return code === 'CLUSTERDOWN' || code === 'UNKNOWN';
}

export class Pipeline {
  readonly #caller: Caller;
  /** Otherwise each further command would wait for a leader, and could overtake an unknown outcome. */
  #isStopped = false;
  /** Until then, an outage fails the whole request, which clients report more clearly. */
  #hasReplies = false;

  /** The caller must not be provisional, because the request cannot be served again. */
  constructor(caller: Caller) {
    this.#caller = caller;
  }

  /** Yields the responses in order. The next commands run only when the consumer asks for theirs. */
  async *run(commands: readonly unknown[]): AsyncGenerator<readonly Response[]> {
    let calls: Call[] = [];
    for (const command of commands) {
      const call = this.#admit(command);
      if (calls.length > 0 && !this.#extends(calls, call)) {
        yield* this.#runTogether(calls);
        calls = [];
      }
      if (call instanceof HttpError) yield [errorResponseOf(call)];
      else if ('command' in call) calls.push(call);
      else yield [await this.#runAlone(() => runCommand(this.#caller, resolve(call), call))];
    }
    if (calls.length > 0) yield* this.#runTogether(calls);
  }

  /** Returns a call that can be merged, the arguments of any other command, or the error. */
  #admit(items: unknown): Call | string[] | HttpError {
    try {
      const args = argumentsOf(items);
      const command = resolve(args);
      if (typeof command === 'string' || command.kind !== 'data' || !canMerge({ command, args })) return args;
      checkPermissions(this.#caller, command, args);
      show(this.#caller, command, args);
      return { command, args };
    } catch (error) {
      return rejectionOf(error);
    }
  }

  #extends(calls: readonly Call[], call: Call | string[] | HttpError): boolean {
    if (!('command' in call) || calls.length === MERGED_COMMANDS_MAX) return false;
    return !spansSlots(this.#caller, [...calls, call]);
  }

  /** Calls that are not committed together have not run, and are tried again in two halves. */
  async *#runTogether(calls: readonly Call[]): AsyncGenerator<readonly Response[]> {
    if (calls.length === 1)
      return yield [await this.#runAlone(() => submitCommand(this.#caller, calls[0] as Call))];
    const responses = await this.#tryMerged(calls);
    if (responses !== null) return yield responses;
    yield* this.#runTogether(calls.slice(0, calls.length >> 1));
    yield* this.#runTogether(calls.slice(calls.length >> 1));
  }

  async #tryMerged(calls: readonly Call[]): Promise<Response[] | null> {
    const writes = calls.some(mayWrite);
    if (this.#isStopped || (writes && this.#caller.engine.store.format < FORMAT_OF.mergedCalls)) return null;
    try {
      const results = await submitTransaction(this.#caller, writes ? [...calls, END_OF_MERGED] : calls);
      // A read may have failed only because it shares its limits with the others.
      if (!Array.isArray(results) || (writes ? results.at(-1) !== 1 : results.some(errorIn))) return null;
      this.#hasReplies = true;
      return results.slice(0, calls.length).map((result: Json) => responseOf(result, this.#caller.replyType));
    } catch (thrown) {
      const error = this.#note(thrown);
      const mayHaveRun = writes && error.code === 'TOOLONG';
      return this.#isStopped || mayHaveRun ? calls.map(() => errorResponseOf(error)) : null;
    }
  }

  async #runAlone(run: () => Promise<Json>): Promise<Response> {
    if (this.#isStopped) return { error: SKIPPED };
    try {
      const result = await run();
      this.#hasReplies = true;
      return responseOf(result, this.#caller.replyType);
    } catch (error) {
      return errorResponseOf(this.#note(error));
    }
  }

  #note(thrown: unknown): HttpError {
    const error = rejectionOf(thrown);
    this.#isStopped = isOutage(error);
    if (this.#isStopped && !this.#hasReplies) throw error;
    this.#hasReplies ||= error.statusCode === 400;
    return error;
  }
}
