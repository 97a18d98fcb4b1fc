/** Error replies shared by several commands. They match Redis 7.0 exactly, because clients compare them. */
import { LIMIT_ERRORS, limitText } from './limit-errors.ts';

export const WRONG_TYPE = 'WRONGTYPE Operation against a key holding the wrong kind of value';
export const SYNTAX_ERROR = 'ERR syntax error';
export const NOT_AN_INTEGER = 'ERR value is not an integer or out of range';
export const NOT_A_FLOAT = 'ERR value is not a valid float';
export const NO_SUCH_KEY = 'ERR no such key';
export const INDEX_OUT_OF_RANGE = 'ERR index out of range';
export const SAME_OBJECT = 'ERR source and destination objects are the same';
export const STRING_TOO_LONG: string = limitText(LIMIT_ERRORS.stringTooLong);

/** For scripts. The server uses the same text for commands that it rejects itself. */
export const OUT_OF_MEMORY = "OOM command not allowed when used memory > 'maxmemory'.";

export function wrongArity(command: string): string {
  return `ERR wrong number of arguments for '${command}' command`;
}

/** Error reply to an unknown subcommand or wrong arguments. Quotes the subcommand as the client wrote it. */
export function wrongSubcommand(args: readonly string[]): string {
  const [container = '', subcommand = ''] = args;
  const quoted = subcommand.slice(0, 128);
  return `ERR unknown subcommand or wrong number of arguments for '${quoted}'. Try ${container.toUpperCase()} HELP.`;
}

export function invalidExpireTime(command: string): string {
  return `ERR invalid expire time in '${command}' command`;
}

/**
 * Thrown by {@link rejectWith}. Not an `Error`, to avoid the cost of capturing a stack trace that is never
 * used.
 */
export class CommandRejection {
  readonly text: string;

  constructor(text: string) {
    this.text = text;
  }
}

/** Ends a command with an error reply. Call it only before any part of another reply has been written. */
export function rejectWith(text: string): never {
  throw new CommandRejection(text);
}

/** Returns the error reply with which `run` rejects a command, or null if `run` succeeds. */
export function rejectionOf(run: () => void): string | null {
  try {
    run();
    return null;
  } catch (error) {
    if (error instanceof CommandRejection) return error.text;
    throw error;
  }
}

export const SUBSCRIBERS_UNKNOWN: string = limitText(LIMIT_ERRORS.subscribersUnknown);
