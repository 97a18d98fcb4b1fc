/**
 * Runs the examples of the docs as they are printed. The language of a code block says what it is:
 *
 * ```text
 * sh          commands that must succeed. `# → 5` is a command's output, and so is a `text` or `json` block
 *             that directly follows
 * console     a command after `$ `, and its output
 * redis       one command per line, on a new connection. `→ 5` is its reply, and `→ <id>` names the reply
 * ts, js      a program. `// → 5` is the value of the expression before it
 * ```
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { delimiter, dirname, join } from 'node:path';
import { expect, onTestFinished } from 'vitest';
import { splitWords } from '../../src/store/base/split-words.ts';
import { MAIN } from './build.ts';
import { type Exit, Program } from './processes.ts';
import { connectTo, folder, stopAfterTest } from './resources.ts';
import type { Address } from './resp-client.ts';
import { until } from './wait.ts';

export const ROOT: string = join(import.meta.dirname, '../..');

const HEADING_OR_BLOCK = /^#+ (.+)$|^```(\w*)\n([\s\S]*?)\n```(?:\n```(?:text|json)\n([\s\S]*?)\n```)?$/gm;
const END = 'exit status ';

export interface Example {
  /** The heading above it; empty before the first subheading. */
  readonly section: string;
  readonly language: string;
  readonly source: string;
  /** The output that the page shows in the next block. */
  readonly shown: string | undefined;
}

/** Returns the code blocks of a page. `adapt` rewrites the page first, usually to change its ports. */
export function examplesOf(page: string, adapt: (text: string) => string = String): Example[] {
  const text = adapt(readFileSync(join(ROOT, page), 'utf8')).replace(/^# .+/, '');
  const examples: Example[] = [];
  let section = '';
  for (const [, heading, language = '', source = '', shown] of text.matchAll(HEADING_OR_BLOCK))
    if (heading === undefined) examples.push({ section, language, source, shown });
    else section = heading;
  return examples;
}

/** Returns the code blocks of one language under a heading, of which there must be at least one. */
export function sourcesOf(page: string, section: string, language: string): [string, ...string[]] {
  const found = examplesOf(page).filter((each) => each.section === section && each.language === language);
  const [first, ...others] = found.map(({ source }) => source);
  if (first === undefined) throw new Error(`${page} has no ${language} block under "${section}"`);
  return [first, ...others];
}

/** Splits a shell block at each line that starts with a letter in the first column. */
export function commandsOf(source: string): string[] {
  return source.split(/\n(?=[a-z])/i);
}

/** A user who follows a page, in a new directory where the package is installed. */
export class Reader {
  readonly cwd: string = folder();
  readonly #env: NodeJS.ProcessEnv;
  readonly #replies = new Map<string, string>();
  #shell: ((commands: string) => Promise<Exit>) | undefined;

  /** `packages` are further entries of `node_modules`, as paths in the checkout. */
  constructor(env: NodeJS.ProcessEnv = {}, packages: readonly string[] = []) {
    const home = folder();
    writeFileSync(join(home, 'kvorum'), `#!/bin/sh\nexec node '${MAIN}' "$@"\n`, { mode: 0o755 });
    writeFileSync(join(home, '.curlrc'), 'silent\nshow-error\nfail\n');
    const PATH = [home, dirname(process.execPath), process.env['PATH']].join(delimiter);
    this.#env = { PATH, HOME: home, NO_COLOR: '1', ...env };
    mkdirSync(join(this.cwd, 'node_modules'));
    symlinkSync(ROOT, join(this.cwd, 'node_modules/kvorum'));
    for (const path of packages)
      symlinkSync(join(ROOT, path), join(this.cwd, path.slice(path.indexOf('node_modules/'))));
  }

  /** Runs commands in the reader's one bash, which keeps its variables, aliases and jobs. */
  type(commands: string): Promise<Exit> {
    return (this.#shell ??= startShell(this.cwd, this.#env))(commands);
  }

  /** Runs the commands of a shell block one at a time. */
  async runCommands(source: string): Promise<void> {
    for (const command of commandsOf(source)) {
      const { code, out, err } = await this.type(command);
      expect(code, `${command}\n${out}${err}`).toBe(0);
      const shown = /# → (.+)$/.exec(command)?.[1];
      if (shown !== undefined) expect(out.trim(), command).toBe(shown);
    }
  }

  /** Starts a command that runs until the end of the test. */
  startCommand(command: string): Program {
    return this.#start('bash', ['-c', `exec ${command}`]);
  }

  startProgram(source: string, ...args: readonly string[]): Program {
    const checked = source.replaceAll(/^( *)(.+); +\/\/ → (.+)$/gm, '$1deepStrictEqual($2, $3);');
    const file = join(this.cwd, 'example.mts');
    writeFileSync(file, `${checked}\nimport { deepStrictEqual } from 'node:assert';\n`);
    return this.#start(process.execPath, [file, ...args]);
  }

  /** Runs a program, which must exit with 0 and without a warning. Returns its output. */
  async runProgram(source: string, ...args: readonly string[]): Promise<string> {
    const { code, out, err } = await this.startProgram(source, ...args).ended;
    expect({ code, err }).toEqual({ code: 0, err: '' });
    return out;
  }

  /** Sends the lines of a `redis` block. The elements of an array are shown with spaces between them. */
  async send(source: string, node: Address): Promise<void> {
    const client = await connectTo(node);
    for (const line of source.split('\n')) {
      const [command = '', shown] = line.replace(/ +# .+/, '').split(/ +→ /);
      const words = splitWords(command)!.map((word) => this.#replies.get(word) ?? word);
      const reply = [await client.call<string | number | string[]>(...words)].flat().join(' ');
      expect(reply, command).not.toMatch(/^-[A-Z]/);
      if (shown?.startsWith('<') === true) this.#replies.set(shown, reply);
      else if (shown !== undefined) expect(reply, command).toBe(shown);
    }
  }

  #start(program: string, args: readonly string[]): Program {
    return stopAfterTest(new Program(program, args, { cwd: this.cwd, env: this.#env }));
  }
}

/** Returns a function that runs commands in one bash. `wrapper` is a command that starts that bash. */
export function startShell(
  cwd: string,
  env: NodeJS.ProcessEnv,
  wrapper: readonly string[] = [],
): (commands: string) => Promise<Exit> {
  const [program, ...args] = [...wrapper, 'bash'];
  const bash = spawn(program, args, { cwd, detached: true, env });
  onTestFinished(async () => {
    process.kill(-bash.pid!, 'SIGKILL');
    await once(bash, 'close');
  });
  let out = '';
  let err = '';
  bash.stdout.on('data', (text) => (out += text));
  bash.stderr.on('data', (text) => (err += text));
  bash.stdin.write('shopt -s expand_aliases\n');
  return async (commands) => {
    out = err = '';
    bash.stdin.write(`{ ${commands}\n} < /dev/null; echo "${END}$?"\n`);
    await until(commands, () => out.includes(END) && out.endsWith('\n'), 60_000);
    const [printed = '', code] = out.split(END);
    return { code: Number(code), out: printed, err };
  };
}
