/** An installed cluster in which each node has one tmpfs for both its data and its backups. */
import { mkdirSync, statfsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { mountDisk, unmountDisk } from '../../support/faults/disks.ts';
import type { NodeProcess } from '../../support/nodes/cluster.ts';
import { InstalledCluster } from '../../support/nodes/installed.ts';

/** Restarts this program in a mount namespace of its own, so that no mount outlives it. Needs root. */
export function enterMountNamespace(): void {
  if (process.env['SOAK_UNSHARED'] !== undefined) return;
  const command = ['env', 'SOAK_UNSHARED=1', 'unshare', '--mount', ...process.argv];
  process.execve!('/usr/bin/env', command, process.env);
}

export class ClusterOnDisks extends InstalledCluster {
  readonly #diskMib: number;
  readonly #mounted: string[] = [];

  constructor(diskMib: number, args: readonly string[], main: string) {
    super(args, main);
    this.#diskMib = diskMib;
  }

  freeMibOf({ directory }: NodeProcess): number {
    const { bavail, bsize } = statfsSync(directory);
    return Math.round((bavail * bsize) / 2 ** 20);
  }

  override async add(id: string, entry?: readonly string[]): Promise<NodeProcess> {
    const disk = dirname(this.directoryOf(id));
    mkdirSync(disk);
    await mountDisk(disk, 0, this.#diskMib);
    this.#mounted.push(disk);
    return super.add(id, entry);
  }

  override async destroy(): Promise<void> {
    await this.killAll();
    for (const disk of this.#mounted.splice(0)) await unmountDisk(disk);
    await super.destroy();
  }

  protected override directoryOf(id: string): string {
    return join(this.root, id, 'data');
  }
}
