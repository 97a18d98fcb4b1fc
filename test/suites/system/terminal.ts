/** A user at a terminal: types, and waits for output on the screen. */
import { join } from 'node:path';
import { Program } from '../../support/processes.ts';
import { stopAfterTest } from '../../support/resources.ts';
import { until } from '../../support/wait.ts';

const TIMEOUT_MS = 20_000;
const SCRIPT = join(import.meta.dirname, 'terminal.py');
/** Matches the grey hint after the cursor, and the escape sequence that moves the cursor back. */
// oxlint-disable-next-line no-control-regex
const HINTS = /\x1b\[90m.*?\x1b\[0m\x1b\[\d+D/g;
/** Matches the escape sequences for colours, cursor movement and erasing. */
// oxlint-disable-next-line no-control-regex
const CONTROLS = /\x1b\[[0-9;?]*[A-Za-z]/g;

export class TypedTerminal {
  readonly #program: Program;
  /** Offset in the output just after the last text that was waited for. */
  #seen = 0;

  constructor(
    program: readonly string[],
    options: { readonly cwd?: string; readonly env: NodeJS.ProcessEnv },
  ) {
    this.#program = stopAfterTest(
      new Program('python3', [SCRIPT, ...program], { ...options, encoding: 'latin1' }),
    );
  }

  /** Returns the output without hints and control codes. */
  get screen(): string {
    return this.#program.out.replaceAll(HINTS, '').replaceAll(CONTROLS, '').replaceAll('\r', '');
  }

  type(keys: string): void {
    this.#program.child.stdin.write(keys, 'latin1');
  }

  /** Waits until `text` appears after the output waited for before. */
  async shows(text: string): Promise<void> {
    await this.#until(text, () => {
      const at = this.screen.indexOf(text, this.#seen);
      if (at !== -1) this.#seen = at + text.length;
      return at !== -1;
    });
  }

  /** Waits until `text` has appeared as a hint after the cursor. */
  async hints(text: string): Promise<void> {
    await this.#until(`the hint ${text}`, () => this.#program.out.includes(`\x1b[90m${text}\x1b[0m`));
  }

  #until(what: string, condition: () => boolean): Promise<void> {
    return until(JSON.stringify(what), condition, TIMEOUT_MS).catch((error: Error) => {
      throw new Error(`${error.message}; the screen:\n${this.screen.slice(this.#seen)}${this.#program.err}`);
    });
  }

  /** Returns the exit code of the program. */
  async ended(): Promise<number | null> {
    return (await this.#program.ended).code;
  }
}
