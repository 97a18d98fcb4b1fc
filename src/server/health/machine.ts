/** The machine checks of `kvorum doctor`: the measurements and their evaluation. */
import { randomBytes } from 'node:crypto';
import { open, statfs, unlink } from 'node:fs/promises';
import { join } from 'node:path';
import { machineMemoryShare, availableMemory } from '../../memory/process-memory.ts';
import { isShared } from '../../wal/lock.ts';
import { nodeStorage } from '../../wal/node-storage.ts';
import { clientsMax, openFilesMax } from '../open-files.ts';
import type { Config } from '../config/config.ts';
import { warningsOf } from '../config/checks.ts';
import { sizeText } from '../../files/size-text.ts';
import { examineBackupTarget } from './backup-target.ts';
import { temporaryName } from '../../wal/names.ts';
import { type Finding, finding } from './finding.ts';

export interface Disk {
  /** The fsync latencies, in ascending order. */
  readonly syncsMs: readonly number[];
  readonly freeBytes: number;
  readonly kind: 'local' | 'shared' | 'memory';
}

/** The disk test runs up to `SYNCS_MAX` single-page fsyncs, for at most `SYNCS_MS_MAX`. */
const SYNCS_MAX = 100;
const SYNCS_MS_MAX = 1000;
const PAGE_BYTES = 4096;
/** With slower fsyncs, a single client gets fewer than 100 writes per second. */
const SYNC_MS_MAX = 10;
/** An fsync that lasts three heartbeat intervals uses up a third of the election timeout. */
const SYNC_HEARTBEATS_MAX = 3;
/** Besides a reserve, the disk needs space for a new snapshot and for a log that grows equally large. */
const COPIES_ON_DISK = 2;
const RESERVE_BYTES = 2 ** 29;
/** The statfs(2) magic numbers of tmpfs and ramfs. */
const IN_MEMORY = new Set([0x01021994, 0x858458f6]);

/** `dataBytes`: the size of the node's keys and values. */
export async function examineMachine(config: Config, dataBytes: number): Promise<Finding[]> {
  const { dataDir, heartbeatMs, maxClients } = config;
  const memory = config.memory ?? machineMemoryShare();
  const [there, files] = [availableMemory(), openFilesMax()];
  const clients = clientsMax(maxClients, files);
  const disk = await measureDisk(dataDir).then(
    (measured) => judgeDisk(measured, heartbeatMs, dataBytes),
    (error: Error): Finding[] => [
      {
        topic: 'disk',
        level: 'error',
        message: `${dataDir} can't be written: ${error.message}`,
        remedy: 'give the node a directory that its user owns, on a disk with free space',
      },
    ],
  );
  return [
    ...disk,
    finding(
      'memory',
      `the node may take ${sizeText(memory)} of ${sizeText(there)}`,
      memory > there,
      'lower --memory, or the system will kill the node before it starts to reject writes',
    ),
    finding(
      'files',
      `the limit of open files allows ${clients} of ${maxClients} clients`,
      clients < maxClients,
      'raise the limit (ulimit -n, LimitNOFILE of systemd), or lower --max-clients',
    ),
    ...warningsOf(config).map((message): Finding => ({ topic: 'settings', level: 'warning', message })),
    ...(config.backupTo === null ? [] : await examineBackupTarget(config.backupTo)),
  ];
}

export function judgeDisk(
  { syncsMs, freeBytes, kind }: Disk,
  heartbeatMs: number,
  dataBytes: number,
): Finding[] {
  const [median = 0, worst = 0] = [syncsMs[syncsMs.length >> 1], syncsMs.at(-1)];
  const endangers = worst > heartbeatMs * SYNC_HEARTBEATS_MAX;
  const wanted = RESERVE_BYTES + COPIES_ON_DISK * dataBytes;
  const findings = [
    finding(
      'disk',
      `a sync takes ${median.toFixed(1)} ms, the slowest of ${syncsMs.length} took ${worst.toFixed(1)} ms`,
      endangers || median > SYNC_MS_MAX,
      `every write waits for a sync: use an SSD that nothing else keeps busy${endangers ? '; until then a longer --heartbeat prevents needless elections' : ''}`,
    ),
    finding(
      'disk',
      `${sizeText(freeBytes)} are free`,
      freeBytes < wanted,
      `keep ${sizeText(wanted)} free for snapshots and the log`,
    ),
  ];
  const remedy = 'put --data-dir on a disk of this machine';
  if (kind === 'memory')
    findings.push({
      topic: 'disk',
      level: 'error',
      message: 'the data directory is in memory (tmpfs), so a reboot loses it',
      remedy,
    });
  if (kind === 'shared')
    findings.push(
      finding(
        'disk',
        'the file system may be shared between machines, which would fail together',
        true,
        remedy,
      ),
    );
  return findings;
}

/** Measures writes and fsyncs in a preallocated file, like those of the log. */
async function measureDisk(directory: string): Promise<Disk> {
  const path = join(directory, temporaryName(`doctor-${randomBytes(8).toString('hex')}`));
  await using file = await open(path, 'wx', 0o600);
  // An unlinked file is deleted when it is closed, even after a crash.
  await unlink(path);
  await file.writeFile(Buffer.alloc(SYNCS_MAX * PAGE_BYTES));
  await file.sync();
  const page = randomBytes(PAGE_BYTES);
  const syncsMs: number[] = [];
  const until = performance.now() + SYNCS_MS_MAX;
  do {
    await file.write(page, 0, PAGE_BYTES, syncsMs.length * PAGE_BYTES);
    const began = performance.now();
    await file.datasync();
    syncsMs.push(performance.now() - began);
  } while (syncsMs.length < SYNCS_MAX && performance.now() < until);
  const { type } = await statfs(directory);
  return {
    syncsMs: syncsMs.sort((one, other) => one - other),
    freeBytes: await nodeStorage.freeBytes(directory),
    kind: IN_MEMORY.has(type) ? 'memory' : (await isShared(directory)) ? 'shared' : 'local',
  };
}
