/** Preloaded into the nodes of `kvorum/testing`, and never into others. */
import module from 'node:module';
import { isMainThread } from 'node:worker_threads';
import { withDefaultFlags } from '../../builtin-cache.ts';

if (isMainThread) {
  // Takes effect only for modules loaded after the call.
  module.enableCompileCache();
  await withDefaultFlags(() => import('./node-controls.ts'));
}
