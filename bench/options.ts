/** Reads the command line of a benchmark, and reports mistakes in it before any server starts. */
import { existsSync, readFileSync, statSync } from 'node:fs';
import { resolve } from 'node:path';
import { parseArgs, type ParseArgsOptionsConfig } from 'node:util';
import { versionOf } from './systems.ts';

export function fail(message: string): never {
  console.error(message);
  process.exit(1);
}

/** `--help` prints the comment at the top of the program. */
export function optionsOf<const Options extends ParseArgsOptionsConfig>(
  options: Options,
): ReturnType<typeof parseArgs<{ options: Options }>>['values'] {
  if (process.argv.includes('--help') || process.argv.includes('-h')) {
    const [comment = ''] = readFileSync(process.argv[1] ?? '', 'utf8').split('*/');
    console.log(comment.replaceAll(/^(?:\/\*\*| \*) ?(?:```\n)?/gm, '').trim());
    process.exit(0);
  }
  try {
    return parseArgs({ options }).values;
  } catch (error) {
    return fail(`${(error as Error).message}\n--help lists the options.`);
  }
}

/** Returns the items whose titles match `--match`, ignoring case. There is at least one. */
export function matching<Item>(
  pattern: string,
  items: readonly Item[],
  titleOf: (item: Item) => string,
): Item[] {
  const expression = expressionOf(pattern);
  const found = items.filter((item) => expression.test(titleOf(item)));
  if (found.length > 0) return found;
  const examples = [...new Set(items.map(titleOf))].slice(0, 12).join('\n  ');
  return fail(`--match: ${pattern} selects nothing. The first titles are:\n  ${examples}`);
}

export function positive(flag: string, text: string): number {
  const value = Number(text);
  return value > 0 && value < Infinity ? value : fail(`--${flag}: ${text} is not a positive number`);
}

/** Resolves the CLI entry script. `path` is a built checkout, or the script itself. */
export function programAt(path: string): string {
  const program = resolve(path, existsSync(path) && statSync(path).isDirectory() ? 'dist/cli/main.js' : '');
  return existsSync(program) ? program : fail(`${program} is missing; run npm run build in its checkout`);
}

export function redisVersionAt(flag: string, program: string): string {
  return (
    versionOf(program, ['--version']) ||
    fail(`${flag}: cannot run ${program}; pass the path of a redis-server`)
  );
}

/** Returns the version of the program in `--redis8`. */
export function requireWaitAof(program: string): string {
  const version = redisVersionAt('--redis8', program);
  if (version.localeCompare('7.2', 'en', { numeric: true }) < 0)
    fail(`--redis8: ${program} is Redis ${version}, which has no WAITAOF; use 7.2 or later`);
  return version;
}

function expressionOf(pattern: string): RegExp {
  try {
    return new RegExp(pattern, 'i');
  } catch (error) {
    return fail(`--match: ${(error as Error).message}`);
  }
}
