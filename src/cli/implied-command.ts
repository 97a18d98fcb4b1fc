/** Lets a command line begin with the options of `serve` or `repl`, without the name of the subcommand. */
import { SETTINGS } from '../server/config/config.ts';

/** Returns the arguments of the process with the subcommand that their first option implies, if any. */
export function withImpliedCommand(argv: readonly string[]): string[] {
  const args = argv.slice(2);
  const [first = ''] = (args[0] ?? '').split('=');
  if (first === '-file' || first === '--file') return argv.toSpliced(2, 0, 'repl');
  // A misplaced option, as in `kvorum --port 6380 status`, must not start a node.
  const serves = settingOf(first) !== undefined && !args.some(isOperand) && !args.includes('--version');
  return serves ? argv.toSpliced(2, 0, 'serve') : [...argv];
}

function settingOf(option: string): { readonly argument: string | null } | undefined {
  return Object.values(SETTINGS).find(({ flag }) => option === `--${flag}`);
}

function isOperand(arg: string, at: number, args: readonly string[]): boolean {
  const previous = args[at - 1] ?? '';
  const isValue = /^--[^=]+$/.test(previous) && settingOf(previous)?.argument !== null;
  return !arg.startsWith('-') && !isValue;
}
