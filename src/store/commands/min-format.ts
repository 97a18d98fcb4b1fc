/** Builds the `minFormat` function of a row. */
import type { MinFormat } from '../command.ts';

/** `find` returns the name of an option that needs the format, or null if the arguments have none. */
export function optionSince(format: number, find: (args: readonly string[]) => string | null): MinFormat {
  return (args) => {
    const option = find(args);
    return option === null ? null : { format, option };
  };
}

/** Combines two functions, for a command whose options were added in different formats. */
export function newerOf(first: MinFormat, second: MinFormat | undefined): MinFormat {
  return (args) => {
    const one = first(args);
    const other = second?.(args) ?? null;
    return (one?.format ?? 0) >= (other?.format ?? 0) ? one : other;
  };
}
