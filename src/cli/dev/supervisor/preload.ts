/** Preloaded into the nodes of `kvorum/testing`, and never into others. */
import module from 'node:module';
import { isMainThread } from 'node:worker_threads';

if (isMainThread) {
  // Takes effect only for modules loaded after the call.
  module.enableCompileCache();
  await import('./node-controls.ts');
}
