/** Gives a node its own tmpfs, which can be filled completely. Requires root or `sudo`. */
import { join } from 'node:path';
import { run } from '../processes.ts';

const DISK_MIB = 192;

export async function asRoot(...command: string[]): Promise<void> {
  if (process.getuid?.() !== 0) command.unshift('sudo', '-n');
  await run(command[0]!, command.slice(1));
}

export function mountDisk(directory: string, uid: number, mib: number = DISK_MIB): Promise<void> {
  const options = `size=${mib}m,uid=${uid},mode=755`;
  return asRoot('mount', '-t', 'tmpfs', '-o', options, 'kvorum-test', directory);
}

export function unmountDisk(directory: string): Promise<void> {
  return asRoot('umount', '--lazy', directory);
}

export async function fillDisk(directory: string): Promise<void> {
  const write = ['dd', 'if=/dev/zero', `of=${join(directory, 'filler')}`, 'bs=1M', `count=${DISK_MIB}`];
  await asRoot('env', 'LC_ALL=C', ...write).catch((error: unknown) => {
    if (!String(error).includes('No space left on device')) throw error;
  });
}

export function freeDisk(directory: string): Promise<void> {
  return asRoot('rm', join(directory, 'filler'));
}
