/** Limits the memory of a node as a container runtime does, with a cgroup below that of this process. */
import { existsSync, mkdirSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { onTestFinished } from 'vitest';

/**
 * Returns the flags with which Node enters a new cgroup, or none if this machine does not allow one. Call it
 * before creating the cluster, so that the cgroup is removed after the node has stopped.
 */
export function flagsForMemoryLimit(bytes: number): string[] {
  const own = readFileSync('/proc/self/cgroup', 'utf8');
  const v1 = /^\d+:memory:(.*)$/m.exec(own)?.[1];
  const parent = v1 === undefined ? (/^0::(.*)$/m.exec(own)?.[1] ?? '') : join('memory', v1);
  const directory = join('/sys/fs/cgroup', parent, `kvorum-${process.pid}-memory-${bytes}`);
  try {
    mkdirSync(directory);
  } catch {
    return [];
  }
  onTestFinished(() => rmdirSync(directory));
  const limit = join(directory, v1 === undefined ? 'memory.max' : 'memory.limit_in_bytes');
  if (!existsSync(limit)) return [];
  writeFileSync(limit, `${bytes}`);
  const members = JSON.stringify(join(directory, 'cgroup.procs'));
  const enter = `import { writeFileSync } from 'node:fs'; writeFileSync(${members}, String(process.pid));`;
  return ['--import', `data:text/javascript,${encodeURIComponent(enter)}`];
}
