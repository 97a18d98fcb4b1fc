/** Makes calls of words, as a connection does. */
import type { Call } from '../../../src/store/command.ts';
import { keylessCalls } from '../../../src/store/commands/pure.ts';
import { dataCommandOf } from '../../../src/store/table.ts';

/** Some commands of a transaction read no key, such as PING. Only there they are calls. */
export function callOf(args: readonly string[]): Call {
  const command = dataCommandOf(args) ?? keylessCalls.get((args[0] ?? '').toLowerCase());
  if (command === undefined) throw new Error(`no command ${args.join(' ')}`);
  return { command, args };
}
