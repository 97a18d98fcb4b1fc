/** What each release has written opens with its contents, accepts writes, and opens again. */
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, statfsSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { open, type StoreOptions } from '../../../src/embedded/index.ts';
import { loadSnapshot } from '../../../src/files/load-snapshot.ts';
import { EntryType } from '../../../src/raft/types.ts';
import { FORMAT_WRITTEN_MIN } from '../../../src/store/entry-format.ts';
import { StateMachine } from '../../../src/store/state-machine.ts';
import { readDirectory } from '../../../src/wal/read-only.ts';
import { into } from '../backups.ts';
import { MiB } from '../faults/small-disk.ts';
import { Cluster, isReady, type NodeProcess } from '../nodes/cluster.ts';
import { InProcessCluster } from '../nodes/in-process.ts';
import { Sharded } from '../nodes/sharded.ts';
import { type Contents, contentsAt, contentsOf, runIn } from './contents.ts';
import { firstPortOf, fixtureOf, type GroupName, groupOf, unpack } from './fixture.ts';
import { kvorum, run } from '../processes.ts';
import { LATEST } from '../release.ts';
import { call } from '../resp-client.ts';
import { temporaryDirectory } from '../temporary.ts';
import { until, waitFor } from '../wait.ts';

/** So small that a node takes snapshots in the middle of the old log. */
const SNAPSHOTS = ['--snapshot-entries', '20'];
/** Less than a node or a store needs to accept writes other than deletions, but enough for two segments of
 * a node's log: with less than one left, it accepts only flushes. */
const FREE_BYTES = { node: 36 * MiB, store: MiB };
const DISK_BYTES = 144 * MiB;
const DELETED = 'late:bytes';

/** The data of the latest release, from which users upgrade, is opened by real processes. */
const clusterKindOf = (version: string): typeof Cluster => (version === LATEST ? Cluster : InProcessCluster);

/** Directories for one test. If `isFull`, each is on a small disk of its own. */
class Disks extends AsyncDisposableStack {
  readonly isFull: boolean;
  readonly #shrunk: string[] = [];

  constructor(isFull: boolean) {
    super();
    this.isFull = isFull;
  }

  /** `write` creates the files of the directory. */
  async add(directory: string, freeBytes: number, write: () => unknown): Promise<void> {
    mkdirSync(directory, { recursive: true });
    if (this.isFull) {
      execFileSync('mount', ['-t', 'tmpfs', '-o', `size=${DISK_BYTES},mode=700`, 'kvorum-test', directory]);
      this.defer(() => void execFileSync('umount', [directory]));
    }
    await write();
    if (!this.isFull) return;
    const { blocks, bavail, bsize } = statfsSync(directory);
    await resize(directory, (blocks - bavail) * bsize + freeBytes);
    this.#shrunk.push(directory);
  }

  async free(): Promise<void> {
    for (const directory of this.#shrunk.splice(0)) await resize(directory, DISK_BYTES);
  }
}

/** Must not block: the nodes in this process would take that for a freeze, and drop the next write. */
async function resize(disk: string, bytes: number): Promise<void> {
  await run('mount', ['-o', `remount,size=${bytes}`, disk]);
}

/** Returns the contents after {@link DELETED} was deleted. */
function afterDeletion({ keys, ...reads }: Contents): Contents {
  const kept = Object.entries(reads).filter(([read]) => !read.endsWith(` ${DELETED}`));
  return { ...Object.fromEntries(kept), keys: String(keys).replace(` ${DELETED}`, '') };
}

async function digestAt(directory: string, nodeId: string, index: number): Promise<string> {
  const store = new StateMachine();
  await readDirectory(
    directory,
    { nodeId, group: 'main' },
    {
      snapshot: (blocks) => loadSnapshot(store.beginRestore(), blocks, () => {}),
      batch(entries) {
        for (const entry of entries.filter((each) => each.index <= index))
          if (entry.type === EntryType.batch) store.applyBatch(entry.index, entry.payload);
      },
    },
  );
  return store.digest();
}

/** Waits until no other test process uses the recorded addresses of the release. */
async function reservePorts(version: string, disks: Disks): Promise<void> {
  const listen = async () => {
    const server = createServer().listen(firstPortOf(version), '127.0.0.1');
    return once(server, 'listening').then(
      () => server,
      () => null,
    );
  };
  disks.use(await waitFor(`the ports of release ${version}`, listen));
}

/** Unpacks a group, and checks the digests of its nodes. */
async function unpacked(version: string, name: GroupName, disks: Disks): Promise<Cluster> {
  const { cluster, shards } = fixtureOf(version);
  const group = await groupOf(version, name, SNAPSHOTS, clusterKindOf(version));
  disks.defer(() => group.destroy());
  for (const { id, directory } of group.nodes) {
    await disks.add(directory, FREE_BYTES.node, () => unpack(version, `${name}/${id}`, directory));
    // The test with a normal disk reads the same files.
    if (disks.isFull) continue;
    const { index, digest } = { ...cluster.digests, ...shards?.digests }[`${name}/${id}`]!;
    expect(await digestAt(directory, id, index), `the digest of ${name}/${id}`).toBe(digest);
  }
  disks.defer(() => group.endAll());
  return group;
}

async function launch(groups: readonly Cluster[]): Promise<void> {
  await Promise.all(groups.map((group) => group.launchAll()));
  for (const group of groups)
    for (const node of group.nodes)
      await until(`${node.id} to serve`, async () => {
        const { clusterVersion = 0 } = (await group.status(node)) ?? {};
        return clusterVersion >= FORMAT_WRITTEN_MIN && typeof (await call(node, 'DBSIZE')) === 'number';
      });
}

async function expectUsable(groups: readonly Cluster[], disks: Disks, contents: Contents): Promise<void> {
  const nodes = groups.flatMap((group) => group.nodes);
  const [first, last] = [nodes[0]!, nodes.at(-1)!];
  const write = (node: NodeProcess) => call(node, 'SET', DELETED, 'again');
  await launch(groups);
  expect(await contentsAt(last)).toMatchObject(contents);
  if (!disks.isFull) expect(await write(last)).toBe('OK');
  // A start, and a snapshot from the leader, each begin a segment before the old ones are removed.
  const deleted = await waitFor('space for a deletion', async () => {
    const reply = await call(first, 'DEL', DELETED);
    return disks.isFull && typeof reply === 'string' && reply.startsWith('-OOM ') ? null : reply;
  });
  expect(deleted).toBe(1);
  for (const group of groups) await group.compareDigests();
  for (const group of groups) await group.killAll();
  await launch(groups);
  expect(await contentsAt(first)).toMatchObject(afterDeletion(contents));
  if (disks.isFull) expect(await write(first)).toMatch(/^-OOM /);
  await disks.free();
  await until('a write to be accepted', async () => (await write(first)) === 'OK' && isReady(first));
}

/** Declares the tests of one release. */
export function testOldData(version: string, isFull: boolean): void {
  const { cluster, shards, stores } = fixtureOf(version);

  test('a killed cluster', async () => {
    await using disks = new Disks(isFull);
    await reservePorts(version, disks);
    await expectUsable([await unpacked(version, 'cluster', disks)], disks, cluster.contents);
  });

  if (shards !== undefined)
    test('shards in a migration and a transaction', async () => {
      await using disks = new Disks(isFull);
      await reservePorts(version, disks);
      const groups = [await unpacked(version, 'main', disks), await unpacked(version, 's2', disks)];
      await expectUsable(groups, disks, shards.contents);
      const sharded = new Sharded(...groups);
      await until('the migration to end', async () => (await sharded.lastMove())?.phase === 'done');
      expect(await call(groups[0]!.nodes[0]!, 'DEL', DELETED)).toBe(1);
      expect(await contentsAt(groups[1]!.nodes[0]!)).toMatchObject(afterDeletion(shards.contents));
    });

  if (cluster.hasBackup)
    test('a backup with its archived log', async () => {
      await using disks = new Disks(isFull);
      const group = new (clusterKindOf(version))(SNAPSHOTS);
      disks.defer(() => group.destroy());
      const [node, backups] = [await group.add('n1'), join(group.root, 'backups')];
      unpack(version, 'backups', backups);
      await disks.add(node.directory, FREE_BYTES.node, () => kvorum('restore', backups, ...into(node)));
      disks.defer(() => group.endAll());
      await expectUsable([group], disks, cluster.contents);
    });

  test.each(['wal', 'snapshot'] as const)('a store with the persistence %s', async (persistence) => {
    await using disks = new Disks(isFull);
    const directory = temporaryDirectory();
    await disks.add(directory, FREE_BYTES.store, () => unpack(version, `stores/${persistence}`, directory));
    const options: StoreOptions = { directory, persistence };
    for (const contents of [stores[persistence]!, afterDeletion(stores[persistence]!)]) {
      await using store = await open(options);
      expect(await contentsOf(runIn(store))).toMatchObject(contents);
      await store.set(DELETED, 'again');
      await store.delete(DELETED);
    }
  });
}
