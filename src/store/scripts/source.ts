/** Finds the code that a call would run, without running it. */
import type { DataCommand } from '../command.ts';
import type { ReplicatedState } from '../replicated-state.ts';
import { cachedScript } from './cache.ts';
import { functionIndex } from './function-index.ts';

/** Returns the script, or the library of the function; undefined if it is unknown. `first`: that argument. */
export function sourceOf(
  state: ReplicatedState,
  { scriptBy }: Pick<DataCommand, 'scriptBy'>,
  first: string,
): string | undefined {
  if (scriptBy === 'body') return first;
  const name = first.toLowerCase();
  if (scriptBy === 'function') return functionIndex(state.meta).functions.get(name)?.library.code;
  return cachedScript(state, name) ?? state.evalScripts.pending.get(name);
}
