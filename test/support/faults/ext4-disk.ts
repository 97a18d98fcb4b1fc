/** A small ext4 file system on a loop device, on which a node uses direct writes. It can hang or fail. */
import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, rmSync, statSync, truncateSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { hasDirectWrites } from '../../../src/wal/direct-io.ts';
import type { RespClient } from '../resp-client.ts';
import { until } from '../wait.ts';
import type { Cluster, NodeProcess } from '../nodes/cluster.ts';
import { canMount } from './small-disk.ts';
import { hasTool, present, PYTHON } from '../tools.ts';

/** The ioctl `EXT4_IOC_SHUTDOWN` with `EXT4_GOING_FLAGS_NOLOGFLUSH`. */
const SHUT_DOWN = `import fcntl, os, struct, sys
fcntl.ioctl(os.open(sys.argv[1], os.O_RDONLY), 0x8004587D, struct.pack('I', 2))`;
const WARM_UP_MS_MAX = 60_000;

export function canMountExt4(): boolean {
  if (!hasDirectWrites() || !canMount() || !['mkfs.ext4', 'fsfreeze', PYTHON].every(hasTool)) return false;
  return present('a loop device', existsSync('/dev/loop-control'));
}

export class Ext4Disk {
  readonly #cluster: Cluster;
  readonly #node: NodeProcess;
  readonly #image: string;
  readonly #marker: string;

  /** Mounts a new file system at the directory of a node that has not started yet. */
  constructor(cluster: Cluster, node: NodeProcess, bytes: number) {
    this.#cluster = cluster;
    this.#node = node;
    this.#image = `${node.directory}.image`;
    this.#marker = `${node.directory}.direct`;
    const preload = new URL(`direct-write-marker.ts?${this.#marker}`, import.meta.url);
    node.nodeArgs = [...node.nodeArgs, `--import=${preload.href}`];
    writeFileSync(this.#image, '');
    truncateSync(this.#image, bytes);
    execFileSync('mkfs.ext4', ['-q', '-b', '4096', '-m', '0', this.#image]);
    mkdirSync(node.directory, { recursive: true });
    this.mount();
  }

  mount(): void {
    execFileSync('mount', ['-o', 'loop', this.#image, this.#node.directory]);
  }

  /** Kills the node first. */
  async unmount(): Promise<void> {
    await this.#cluster.kill(this.#node);
    execFileSync('umount', [this.#node.directory]);
  }

  /** Sends writes to the leader until this node has stored one with a direct write. */
  async untilDirect(leader: RespClient): Promise<void> {
    rmSync(this.#marker, { force: true });
    const isDirect = async (): Promise<boolean> => {
      for (let count = 0; count < 20; count += 1) await leader.call('SET', 'warm-up', '1');
      return existsSync(this.#marker);
    };
    await until('a direct write', isDirect, WARM_UP_MS_MAX);
  }

  /** Makes all writes hang in the kernel while `run` runs. */
  async whileFrozen(run: () => Promise<void>): Promise<void> {
    const path = this.#mountPoint();
    execFileSync('fsfreeze', ['--freeze', path]);
    await run().finally(() => execFileSync('fsfreeze', ['--unfreeze', path]));
  }

  /** Drops everything that has not reached the device. All I/O then fails until the next mount. */
  losePower(): void {
    execFileSync(PYTHON, ['-c', SHUT_DOWN, this.#mountPoint()]);
  }

  /** Throws if the disk is not mounted, because a fault would then hit the machine's own file system. */
  #mountPoint(): string {
    const { directory } = this.#node;
    if (statSync(directory).dev === statSync(dirname(directory)).dev)
      throw new Error(`${directory} is not a mount point`);
    return directory;
  }
}
