/**
 * Loaded into the nodes of `kvorum dev`, which holds their standard input open. A node stops when that ends,
 * so none is left behind, however `kvorum dev` has ended.
 */
import { isMainThread } from 'node:worker_threads';

if (isMainThread)
  process.stdin
    .on('close', () => process.kill(process.pid, 'SIGTERM'))
    .resume()
    .unref();
