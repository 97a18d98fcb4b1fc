import type { CommandSpec } from './command.ts';

/** Whether the command takes as many arguments as `args` has, its name included. */
export function hasArity(command: Pick<CommandSpec, 'arity'>, args: readonly string[]): boolean {
  return command.arity >= 0 ? args.length === command.arity : args.length >= -command.arity;
}
