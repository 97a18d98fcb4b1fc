/**
 * Preloaded into the nodes of `NodeProcess`, whose parent holds their standard input open. A node stops when
 * its input closes, so no orphan process remains, however the parent exits.
 */
import { isMainThread } from 'node:worker_threads';

if (isMainThread)
  process.stdin
    .on('close', () => process.kill(process.pid, 'SIGTERM'))
    .resume()
    .unref();
