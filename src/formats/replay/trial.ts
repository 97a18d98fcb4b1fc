/** Finds wrong options in files that people write, by running each command on an empty store. */
import { keysOf } from '../../store/command.ts';
import { FORMAT_WITH_DATABASES } from '../../store/entry-format.ts';
import { noReply } from '../../store/reply.ts';
import { StateMachine } from '../../store/state-machine.ts';
import { callOf, dataCommandOf } from '../../store/table.ts';
import { type Command, requestBytes } from '../commands.ts';
import { quoted } from '../format.ts';
import { ownObjection } from './checks.ts';

/** A program has written what is longer. */
const TRIED_COMMANDS_MAX = 10_000;
const TRIED_BYTES_MAX: number = 64 * 1024;
/** Groups whose commands cost no more than their arguments, but for `COSTLY`. */
const GROUPS = /^(?:string|generic|hash|list|set|sorted.set|stream|geo)$/;
const COSTLY = /^(?:setrange|restore|kvorum)/;
/** Errors that an empty store has only for the arguments. */
const OF_ARGUMENTS =
  /syntax error|not an integer|not a valid float|invalid expire|wrong number|unsupported option|not compatible/i;

export class Trial {
  #machine: StateMachine | null = null;
  #tried = 0;

  /** Returns the end of a sentence "…, which", or null if no fault was found. */
  objection(args: Command): string | null {
    if (++this.#tried > TRIED_COMMANDS_MAX || requestBytes(args) > TRIED_BYTES_MAX) return null;
    const command = ownObjection(args) === null ? dataCommandOf(args) : undefined;
    if (command === undefined || !GROUPS.test(command.group) || COSTLY.test(command.name)) return null;
    const machine = (this.#machine ??= new StateMachine());
    const cleaning = callOf(['DEL', '', ...keysOf(command, args)]);
    let error = '';
    machine.beginEntry(this.#tried, 1, FORMAT_WITH_DATABASES);
    machine.execute(command, args, { ...noReply, error: (text) => void (error = text) });
    machine.execute(cleaning.command, cleaning.args, noReply);
    machine.endEntry();
    return OF_ARGUMENTS.test(error) ? `would be refused with ${quoted(error)}` : null;
  }
}
