/** Declares tests that start from a release. */
import { expect, onTestFinished, test } from 'vitest';
import { FORMAT_OF } from '../../../src/store/entry-format.ts';
import { Sharded } from '../../support/nodes/sharded.ts';
import { startProcessCluster } from '../../support/resources.ts';
import { PreviousRelease, RELEASES } from '../../support/release.ts';

const TIMEOUT_MS = 300_000;

/** The latest release, or all others when `older.slow.test.ts` has imported the test file. */
const SELECTED = expect.getState().testPath?.endsWith('older.slow.test.ts')
  ? RELEASES.slice(0, -1)
  : RELEASES.slice(-1);

/** Declares a test for each selected release. */
export function testReleases(
  title: string,
  body: (before: PreviousRelease) => Promise<void>,
  releases: typeof RELEASES = SELECTED,
): void {
  for (const { version } of releases)
    test(`from release ${version}: ${title}`, { timeout: TIMEOUT_MS }, async () => {
      const before = await PreviousRelease.checkOut(version);
      onTestFinished(() => before.remove());
      await body(before);
    });
}

/** Like {@link testReleases}, for releases with shards. Starts shards of these sizes, as proxies. */
export function testShardedReleases(
  title: string,
  sizes: readonly number[],
  body: (sharded: Sharded, before: PreviousRelease) => Promise<void>,
): void {
  const withShards = SELECTED.filter(({ format }) => format >= FORMAT_OF.shards);
  const run = async (before: PreviousRelease): Promise<void> => {
    const clusters = await Promise.all(
      sizes.map((size) => startProcessCluster(size, ['--proxy'], before.main)),
    );
    const sharded = new Sharded(...clusters);
    await sharded.addAll();
    await body(sharded, before);
  };
  testReleases(title, run, withShards);
}
