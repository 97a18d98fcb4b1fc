/**
 * Operates three nodes with much data: see `operations.ts`. With `--against`, it only compares the restart of
 * a single node with that of another build. Sizes are in MiB; `--size` counts keys, fields and values.
 *
 *   npm run soak -- large [--size 1536] [--memory <2 × size + 512>] [--dist <another build>]
 *   npm run soak -- large --against <another build> [--size 1536] [--memory <7 × size + 512>]
 */
import { Cluster } from '../../support/nodes/cluster.ts';
import { mainOf } from '../../support/build.ts';
import { destroyAfter, soak } from '../../support/soak.ts';
import { Operations } from './operations.ts';
import { describeRestart, type Restart, restartAlone } from './restart.ts';

async function withCluster<Result>(
  nodes: number,
  memoryMib: number,
  dist: string,
  run: (cluster: Cluster) => Promise<Result>,
): Promise<Result> {
  const cluster = await Cluster.start(nodes, ['--memory', `${memoryMib}mb`], mainOf(dist));
  return destroyAfter(cluster, () => run(cluster));
}

await soak({ size: 1536, memory: 0, dist: '', against: '' }, async ({ size, memory, dist, against }) => {
  // Older builds need more memory for the same data.
  const memoryMib = memory || (against === '' ? 2 : 7) * size + 512;
  console.log(`${size} MiB of data, --memory ${memoryMib}mb`);
  if (against === '') {
    await withCluster(3, memoryMib, dist, (cluster) => new Operations(cluster, size, memoryMib).run());
    return console.log('large passed');
  }
  const measure = async (build: string): Promise<Restart> => {
    const restart = await withCluster(1, memoryMib, build, (cluster) => restartAlone(cluster, size));
    console.log(`${build || 'this build'}: ${describeRestart(restart)}`);
    return restart;
  };
  const [own, other] = [await measure(dist), await measure(against)];
  const total = ({ stop, start }: Restart): number => stop.cpuSeconds + start.cpuSeconds;
  console.log(`CPU ratio of the start: ${(own.start.cpuSeconds / other.start.cpuSeconds).toFixed(2)}`);
  console.log(`CPU ratio of stop and start: ${(total(own) / total(other)).toFixed(2)}`);
});
// The writer of a failed run may still be retrying.
process.exit();
