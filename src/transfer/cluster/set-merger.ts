/**
 * Runs a batch of plain SETs as one MSET, which has the same effect and events. It saves the target a
 * transaction, and two replies for each key.
 */
import type { ReadCommand } from '../../formats/format.ts';
import type { CommandCheck } from '../../formats/replay/checks.ts';
import { ReplyError } from '../../resp-client/replies.ts';
import type { Steps } from './steps.ts';

export class SetMerger {
  readonly #steps: Pick<Steps, 'run'>;
  readonly #objection: CommandCheck;
  #wasRejected = false;

  constructor(steps: Pick<Steps, 'run'>, objection: CommandCheck) {
    this.#steps = steps;
    this.#objection = objection;
  }

  /**
   * Resolves to false if nothing was written. The caller then runs the commands themselves, which the user
   * may be allowed to run, or whose replies tell which of them the target rejects.
   */
  async tryRun(commands: readonly ReadCommand[]): Promise<boolean> {
    const [first, second] = commands;
    if (this.#wasRejected || first === undefined || second === undefined) return false;
    const merged = ['MSET'];
    for (const { args, database } of commands) {
      if (args[0] !== 'SET' || args.length !== 3 || database !== first.database) return false;
      merged.push(args[1] ?? '', args[2] ?? '');
    }
    if (this.#objection(merged) !== null) return false;
    const replies = await this.#steps.run([{ ...first, args: merged }]);
    this.#wasRejected = replies?.[0] instanceof ReplyError;
    return !this.#wasRejected;
  }
}
