/** `kvorum/testing` from the build, which starts much faster than the sources. */
import { dirname } from 'node:path';
import type * as source from '../../src/test-server/index.ts';

export const TEST_SERVER: string = new URL('../../dist/test-server/index.js', import.meta.url).href;

const built = (await import(TEST_SERVER)) as typeof source;
export const startServer: typeof source.startServer = built.startServer;
export const startCluster: typeof source.startCluster = built.startCluster;

/** Returns the directory that contains the data of all nodes. */
export function directoryOf({ log }: Pick<source.TestNode, 'log'>): string {
  return dirname(/data in (.+?), fsync/.exec(log)![1]!);
}
