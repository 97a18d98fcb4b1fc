/**
 * Applies the mutation named by the environment to the sources as they are loaded. Preloaded with `--import`.
 * Nothing is written to disk.
 */
import { registerHooks } from 'node:module';
import { fileURLToPath } from 'node:url';
import { isMutated, mutated } from './mutate.ts';

registerHooks({
  load(url, context, nextLoad) {
    const loaded = nextLoad(url, context);
    if (!url.startsWith('file:')) return loaded;
    const path = fileURLToPath(url);
    return isMutated(path) ? { ...loaded, source: mutated(path, sourceText(loaded.source)) } : loaded;
  },
});

function sourceText(source: unknown): string {
  return typeof source === 'string' ? source : Buffer.from(source as Uint8Array).toString();
}
