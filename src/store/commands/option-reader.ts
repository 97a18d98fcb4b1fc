/** Reads the options of a command one after the other. Refuses missing values and malformed numbers. */
import { type Integer, parseInteger } from '../base/integer.ts';
import { NOT_AN_INTEGER, refuse, SYNTAX_ERROR } from '../errors.ts';

export class OptionReader {
  readonly #args: readonly string[];
  #at: number;

  /** `from`: where the options begin. */
  constructor(args: readonly string[], from: number) {
    this.#args = args;
    this.#at = from;
  }

  /** Number of remaining arguments. */
  get left(): number {
    return this.#args.length - this.#at;
  }

  /** The last word or value as the client wrote it. */
  get written(): string {
    return this.#args[this.#at - 1] ?? '';
  }

  /** Returns the next word in lower case. */
  word(): string {
    return (this.#args[this.#at++] ?? '').toLowerCase();
  }

  /** Returns the value that belongs to the last word. `missing`: the error if there is none. */
  value(missing: string = SYNTAX_ERROR): string {
    return this.#args[this.#at++] ?? refuse(missing);
  }

  /** Returns the value that belongs to the last word as an integer. `malformed`: the error if it is none. */
  integer(malformed: string = NOT_AN_INTEGER): Integer {
    return parseInteger(this.value()) ?? refuse(malformed);
  }

  /** Returns all remaining arguments. */
  rest(): readonly string[] {
    return this.#args.slice(this.#at);
  }
}

/**
 * Makes a `DataCommand.newOption` that finds one of `words` among options that begin at `from`. `values`: how
 * many values follow an option, where a value could be mistaken for one of the words.
 */
export function optionAmong(
  words: readonly string[],
  from: number,
  values: ReadonlyMap<string, number> = new Map(),
): (args: readonly string[]) => string | null {
  return (args) => {
    for (let at = from; at < args.length; at++) {
      const word = (args[at] ?? '').toLowerCase();
      if (words.includes(word)) return word.toUpperCase();
      at += values.get(word) ?? 0;
    }
    return null;
  };
}
