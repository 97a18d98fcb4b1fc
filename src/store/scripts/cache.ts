/**
 * The script cache for EVALSHA. A script is either *loaded*, and stays in the table `scripts`, or it is one
 * of the `EvalScripts`. Older log formats don't record how a script came, so all of theirs count as loaded.
 */
import type { Context } from '../context.ts';
import { FORMAT_OF } from '../entry-format.ts';
import type { ReplicatedState } from '../replicated-state.ts';
import { SCRIPTS_BYTES_MAX, STAMPS_PER_MS } from '../replicated/eval-scripts.ts';

/** A migration sends a script that is in use again once in this many stamps. */
const RESEND_STAMPS: number = 1000 * STAMPS_PER_MS;

export function cachedScript({ meta, evalScripts }: ReplicatedState, sha: string): string | undefined {
  return evalScripts.get(sha)?.body ?? meta.get('scripts', sha);
}

/** Like {@link cachedScript}, and includes the pending scripts if only this node runs the command. */
export function visibleScript({ replicated, isLocalRead }: Context, sha: string): string | undefined {
  return (
    cachedScript(replicated, sha) ??
    (isLocalRead === true ? replicated.evalScripts.pending.get(sha) : undefined)
  );
}

/** Like {@link useScript} for a read, which leaves the change of the cache to a later entry. */
export function useScriptInRead({ replicated, databases }: Context, sha: string, body: string): void {
  const { evalScripts } = replicated;
  if (databases.usage.isPaused) return;
  if (cachedScript(replicated, sha) === undefined) evalScripts.pending.add(sha, body);
  else if (!evalScripts.markRead(sha)) return;
  databases.listener?.scriptRead?.(sha);
}

export function cachedScriptCount({ meta, evalScripts }: ReplicatedState): number {
  return meta.entries('scripts').size + evalScripts.size;
}

/**
 * Caches a script, or delays its eviction. `stamp`: that of another shard, from which the script migrates.
 */
export function useScript(
  context: Context,
  sha: string,
  body: string,
  stamp: number = context.replicated.evalScripts.nextStamp(context.now),
): void {
  if (context.format < FORMAT_OF.scriptEviction) return loadScript(context, sha, body);
  const { meta, evalScripts, databases, shard } = context.replicated;
  const before = evalScripts.get(sha)?.stamp ?? -Infinity;
  // No other script can lie between two consecutive stamps, so a repeated call changes no order.
  if (stamp <= before + 1 || meta.get('scripts', sha) !== undefined) return;
  evalScripts.set(sha, { body, stamp }, databases.undo);
  if (Math.floor(stamp / RESEND_STAMPS) > Math.floor(before / RESEND_STAMPS))
    databases.undo.whenApplied(() => shard.recordChange('script', sha));
}

export function loadScript(context: Context, sha: string, body: string): void {
  const { meta, evalScripts } = context.replicated;
  if (meta.get('scripts', sha) !== undefined) return;
  if (evalScripts.get(sha) !== undefined) evalScripts.set(sha, undefined, context.databases.undo);
  evalScripts.pending.delete(sha);
  context.setMeta('scripts', sha, body);
  // Evict old scripts only once the request can no longer be rolled back, because undoing a removal needs a
  // copy of the whole table.
  context.databases.undo.whenApplied(() => {
    for (const oldest of meta.entries('scripts').keys()) {
      if (meta.bytes('scripts') <= SCRIPTS_BYTES_MAX || oldest === sha) return;
      context.setMeta('scripts', oldest, null);
    }
  });
}

export function flushScripts(context: Context): void {
  const { meta, evalScripts, databases } = context.replicated;
  const { undo } = databases;
  evalScripts.pending.clear();
  for (const sha of evalScripts.shas()) evalScripts.set(sha, undefined, undo);
  if (context.format < FORMAT_OF.scriptEviction) {
    for (const sha of meta.entries('scripts').keys()) context.setMeta('scripts', sha, null);
    return;
  }
  // A step for each of a million scripts would exceed the memory of a request.
  if (undo.isOpen) undo.add({ undo: meta.undoStep('scripts', '', true, undo.serial) }, 0);
  meta.clear('scripts');
}
