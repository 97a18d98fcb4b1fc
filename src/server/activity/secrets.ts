/**
 * Finds the secrets in a request. Secrets are hidden wherever requests are shown: MONITOR, SLOWLOG, the
 * history of the REPL.
 */
import { fixedSettings, settings } from '../../store/replicated/settings.ts';
import { aliases, inertSettings } from '../../store/replicated/tuning.ts';

/** Shown instead of a secret. */
export const REDACTED = '(redacted)';

/** Whether the argument at `at` is a secret, or belongs to one. */
export function isSecret(args: readonly string[], at: number): boolean {
  switch ((args[0] ?? '').toLowerCase()) {
    case 'auth':
      return at > 0;
    case 'hello':
      return follows(args, at, 'auth', 2);
    case 'acl':
      return (args[1] ?? '').toLowerCase() === 'setuser' && at > 1;
    case 'config':
      return (args[1] ?? '').toLowerCase() === 'set' && at > 2 && !isSettingOrValue(args, at);
    case 'migrate':
      return follows(args, at, 'auth', 1) || follows(args, at, 'auth2', 2);
    default:
      return false;
  }
}

/** Whether `word` is one of the `count` arguments before this one. */
function follows(args: readonly string[], at: number, word: string, count: number): boolean {
  return args.slice(Math.max(1, at - count), at).some((arg) => arg.toLowerCase() === word);
}

/**
 * Whether the argument is the name of a setting, or the value of a known one. Values of unknown settings are
 * hidden: these may be passwords of Redis, or have a mistyped name.
 */
function isSettingOrValue(args: readonly string[], at: number): boolean {
  const name = (args[at - 1] ?? '').toLowerCase();
  return (
    args.length % 2 === 0 &&
    (at % 2 === 0 || [settings, fixedSettings, inertSettings, aliases].some((known) => known.has(name)))
  );
}
