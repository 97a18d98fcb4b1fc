/** The script cache for EVALSHA. */
import type { Context } from '../context.ts';

/** Maximum total size of all scripts. The oldest scripts are evicted when a new one exceeds it. */
const SCRIPTS_BYTES_MAX: number = 64 * 1024 * 1024;

export function rememberScript(context: Context, sha: string, body: string): void {
  const { meta } = context;
  if (meta.get('scripts', sha) !== undefined) return;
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
