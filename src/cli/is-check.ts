/** Recognises the subcommands whose exit code reports the state of a cluster, a machine or a directory. */

/** Exit code of such a subcommand if it could not check anything: "unknown" for monitoring plugins. */
export const EXIT_UNKNOWN = 3;

/** Exit code of `status --check`, `doctor` and `cluster alarms` if no node responds. */
export const EXIT_NO_RESPONSE = 2;

export function isCheck([, , verb, ...args]: readonly string[]): boolean {
  if (verb === 'check' || verb === 'doctor' || (verb === 'cluster' && args[0] === 'alarms')) return true;
  if (verb === 'shard' && args[0] === 'check') return true;
  if (verb === 'serve') return false;
  // These subcommands pass arguments on to a command.
  return !['repl', 'lock', 'watch'].includes(verb ?? '') && [verb, ...args].includes('--check');
}
