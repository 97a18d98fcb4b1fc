/** Checks whether a script or function has the `no-writes` flag, without running it. */
import type { DataCommand } from '../command.ts';
import type { ReplicatedState } from '../replicated-state.ts';
import { cachedScript } from './cache.ts';
import { functionIndex } from './function-index.ts';
import { readScript } from './shebang.ts';

/** Whether the call runs code that declares `no-writes`. */
export function declaresNoWrites(
  state: ReplicatedState,
  { runsScripts, scriptBy }: Pick<DataCommand, 'name' | 'runsScripts' | 'scriptBy'>,
  [, first = '']: readonly string[],
): boolean {
  if (runsScripts !== true) return false;
  if (scriptBy === 'function')
    return (
      functionIndex(state.meta).functions.get(first.toLowerCase())?.found.flags.includes('no-writes') === true
    );
  const script = readScript(scriptBy === 'body' ? first : (cachedScript(state, first.toLowerCase()) ?? ''));
  return typeof script !== 'string' && script.flags?.has('no-writes') === true;
}
