/** Tests with a disk that is really full: a small one that is filled and emptied while the nodes run. */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { connectTo, emptyCluster } from '../../support/resources.ts';
import { call, type WireReply } from '../../support/resp-client.ts';
import { until } from '../../support/wait.ts';
import { canMountExt4, Ext4Disk } from '../../support/faults/ext4-disk.ts';
import { canMount, fill, MiB, onSmallDisk } from '../../support/faults/small-disk.ts';

const isOomError = (reply: WireReply): boolean => typeof reply === 'string' && reply.startsWith('-OOM ');

test.runIf(canMount())(
  'a single node with a full disk rejects writes, serves reads, and recovers automatically',
  async () => {
    const cluster = emptyCluster();
    const node = await cluster.add('n1');
    onTestFinished(onSmallDisk(cluster, node, 256 * MiB));
    await cluster.launch(node);
    await cluster.leader();
    const { pid } = node.process!;
    const redis = await connectTo(node);
    expect(await redis.call('SET', 'a', '1')).toBe('OK');

    await fill(node, 20 * MiB);
    await until('writes to be rejected', async () => isOomError(await redis.call('SET', 'b', '1')));
    expect(await redis.call('SET', 'c', '1')).toMatch(/^-OOM the disk of the leader is nearly full/);
    expect(await redis.call('GET', 'a')).toBe('1');
    expect(await redis.call('GET', 'c')).toBe(null);
    expect(await redis.call('INCR', 'c')).toSatisfy(isOomError);

    rmSync(join(node.directory, 'filler'));
    await until('writes to be accepted again', async () => (await redis.call('SET', 'c', '2')) === 'OK');
    expect(await redis.call('GET', 'c')).toBe('2');
    expect(node.process?.pid).toBe(pid);
    expect(cluster.logOf(node)).toContain('the disk is almost full: writes are rejected');
    expect(cluster.logOf(node)).toMatch(/alarm cleared on this node after \d+ s: the disk is almost full/);

    await cluster.restart(node);
    await cluster.leader();
    const again = await connectTo(node);
    expect([await again.call('GET', 'a'), await again.call('GET', 'c')]).toEqual(['1', '2']);
  },
);

test.runIf(canMount()).for([false, true])(
  'FLUSHALL frees a disk on which another file has left no byte (restart: %s)',
  async (restarts) => {
    const cluster = emptyCluster(['--snapshot-bytes', '10gb']);
    const node = await cluster.add('n1');
    onTestFinished(onSmallDisk(cluster, node, 320 * MiB));
    await cluster.launch(node);
    await cluster.leader();
    const value = 'x'.repeat(MiB / 2);
    // Six segments: the node needs four to be free, and the last writes take another and some snapshot space.
    for (let count = 0; count < 202; count++) await call(node, 'SET', `k${count % 40}`, value);
    await fill(node, 0);
    if (restarts) await cluster.restart(node);
    await cluster.leader();
    await until('writes to be rejected', async () => isOomError(await call(node, 'SET', 'a', '1')));
    expect(await call(node, 'FLUSHALL')).toBe('OK');
    await until('writes to be accepted', async () => (await call(node, 'SET', 'a', '1')) === 'OK');
    // These writes need a new segment.
    for (let count = 0; count < 32; count++) expect(await call(node, 'SET', 'a', value)).toBe('OK');
    await cluster.restart(node);
    await cluster.leader();
    expect(await call(node, 'KEYS', '*')).toEqual(['a']);
  },
);

test.for(['tmpfs', 'ext4'])(
  'a follower with a completely full %s waits for space, then catches up without a restart',
  async (type, { skip }) => {
    skip(type === 'ext4' ? !canMountExt4() : !canMount());
    const cluster = emptyCluster(['--snapshot-entries', '1000000', '--snapshot-bytes', '1000000000']);
    const small = (await cluster.addPeers(3))[2]!;
    // On ext4 the node uses direct writes, and on tmpfs the thread pool.
    const ext4 = type === 'ext4' ? new Ext4Disk(cluster, small, 160 * MiB) : null;
    onTestFinished(ext4 === null ? onSmallDisk(cluster, small, 128 * MiB) : () => ext4.unmount());
    await cluster.launchAll();
    let leader = await cluster.leader();
    if (leader === small) {
      await cluster.kill(small);
      leader = await cluster.leader();
      await cluster.launch(small);
    }
    await cluster.converged();
    const { pid } = small.process!;
    const redis = await connectTo(leader);
    await fill(small, 0);
    await ext4?.untilDirect(redis);

    // Write more than the current log segment and the preallocated one can hold.
    const value = 'x'.repeat(MiB / 2);
    for (let count = 0; count < 96; count += 1)
      expect(await redis.call('SET', `k${count}`, value)).toBe('OK');
    await until('the small disk to be full', () => cluster.logOf(small).includes('waits for space'));
    expect(await redis.call('SET', 'last', '1')).toBe('OK');

    rmSync(join(small.directory, 'filler'));
    await until('the follower to catch up', async () => {
      const [there, here] = await Promise.all([cluster.status(leader), cluster.status(small)]);
      return there !== null && there.appliedIndex === here?.appliedIndex;
    });
    await ext4?.untilDirect(redis);
    expect(small.process?.pid).toBe(pid);
    expect(cluster.logOf(small).match(/waits for space/g)).toHaveLength(1);
    expect(cluster.logOf(small)).toContain('the log has disk space again');
  },
);
