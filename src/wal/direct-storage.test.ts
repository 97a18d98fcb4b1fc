import {
  constants,
  existsSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { constants as osConstants, tmpdir } from 'node:os';
import { join } from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { hookDirectWrites } from '../../test/support/faults/disk-faults.ts';
import { temporaryDirectory } from '../../test/support/temporary.ts';
import { FaultyStorage } from '../../test/support/wal/faulty-storage.ts';
import { appendTo, digest, options, readAll } from '../../test/support/wal/model.ts';
import { asIndex, asTerm, type Entry, EntryType } from '../raft/types.ts';
import type { Append } from './appender.ts';
import { canWriteDirectIn, hasDirectWrites } from './direct-io.ts';
import { directStorage } from './direct-storage.ts';
import { nodeStorage } from './node-storage.ts';
import { Wal, type WalOptions } from './wal.ts';
import { isAnyThreadWriting, WRITE_BYTES_MAX } from './write-thread.ts';

const MEMORY = 2 ** 30;

/** A log on the real disk, and the entries that it has acknowledged. */
class Log {
  readonly directory = temporaryDirectory();
  readonly #faultFile = join(this.directory, 'fault');
  readonly #entries: Entry[] = [];
  readonly #options: WalOptions;
  wal!: Wal;

  constructor(segmentBytes: number) {
    const directory = join(this.directory, 'data');
    this.#options = options(new FaultyStorage(), { directory, storage: directStorage(MEMORY), segmentBytes });
  }

  /** Returns a log whose thread is in use. `fault` replaces its writes during {@link withFault}. */
  static async open(fault = '', segmentBytes = 4 * WRITE_BYTES_MAX): Promise<Log> {
    const log = new Log(segmentBytes);
    const isFaulty = `const isFaulty = () => fs.existsSync(${JSON.stringify(log.#faultFile)});`;
    onTestFinished(hookDirectWrites(`${isFaulty} if (isFaulty()) { ${fault} } return write();`));
    log.wal = (await Wal.open(log.#options)).wal;
    onTestFinished(() => log.wal.close());
    await log.untilDirect();
    return log;
  }

  async untilDirect(): Promise<void> {
    while (!(await this.append()));
  }

  next(bytes = 100): Append {
    const index = asIndex(this.wal.lastIndex + 1);
    const payload = Buffer.alloc(bytes, `${index} of ${bytes};`);
    const entries = [{ index, term: asTerm(1), type: EntryType.batch, payload }];
    return { hardState: null, entries, commit: asIndex(1) };
  }

  /** Resolves to whether the write was direct. */
  async append(bytes?: number, mayBlock = true): Promise<boolean> {
    const work = this.next(bytes);
    const isDirect = await appendTo(this.wal, work, mayBlock);
    this.#entries.push(...work.entries);
    return isDirect;
  }

  async withFault(run: () => Promise<unknown>): Promise<void> {
    // A durability marker in flight would send the next append to the thread pool.
    await this.untilDirect();
    writeFileSync(this.#faultFile, '');
    await run().finally(() => rmSync(this.#faultFile));
  }

  /** Reopens the log without direct writes, and expects exactly the acknowledged entries. */
  async verify(): Promise<void> {
    await this.wal.close();
    const { wal, notes } = await Wal.open({ ...this.#options, storage: nodeStorage });
    this.wal = wal;
    expect(notes).toEqual([]);
    expect((await readAll(wal, 2, wal.lastIndex)).map(digest)).toEqual(this.#entries.map(digest));
  }
}

function failWith(code: keyof typeof osConstants.errno): string {
  return `throw Object.assign(new Error(), { errno: ${-osConstants.errno[code]} });`;
}

/** Returns the flags of this process's descriptors of log segments in a directory. */
function segmentFlags(directory: string): number[] {
  return readdirSync('/proc/self/fd').flatMap((fd) => {
    try {
      const path = readlinkSync(`/proc/self/fd/${fd}`);
      if (!path.startsWith(directory) || !path.endsWith('.kvlog')) return [];
      return Number.parseInt(
        /flags:\s*(\d+)/.exec(readFileSync(`/proc/self/fdinfo/${fd}`, 'latin1'))![1]!,
        8,
      );
    } catch {
      return [];
    }
  });
}

test('uses the thread pool on a small node, and on kernels that skip the sync of some direct writes', async () => {
  const file = await directStorage(256 * 2 ** 20).open(join(temporaryDirectory(), 'file'), 'create');
  await file.close();
  expect('canWriteDirect' in file).toBe(false);
  for (const kernel of ['6.15.0-3-generic', '6.16.2']) expect(hasDirectWrites(kernel)).toBe(false);
  for (const kernel of ['6.1.15', '5.15.0', '6.17.1'])
    expect(hasDirectWrites(kernel)).toBe(process.platform === 'linux');
});

test.runIf(await canWriteDirectIn(tmpdir()))('any range of a file can be read from the disk', async () => {
  const path = join(temporaryDirectory(), 'file');
  const bytes = Buffer.from(Array.from({ length: 100_000 }, (_, at) => at % 251));
  writeFileSync(path, bytes, { flush: true });
  for (const [from, to] of [
    [0, 4096],
    [8704, 9216],
    [4095, 70_001],
    [99_000, 101_000],
  ] as const)
    expect(Buffer.from((await nodeStorage.readFromDisk!(path, from, to))!)).toEqual(bytes.subarray(from, to));
});

describe.runIf(await canWriteDirectIn(tmpdir()))('direct writes', () => {
  test('use a descriptor with O_DIRECT and O_DSYNC, which is closed with its segment', async () => {
    const log = await Log.open();
    const both = constants.O_DIRECT | constants.O_DSYNC;
    expect(segmentFlags(log.directory).filter((flags) => (flags & both) === both)).toHaveLength(1);
    await log.wal.close();
    expect(segmentFlags(log.directory)).toEqual([]);
  });

  test('are seen by concurrent buffered reads, across segments and mixed with buffered writes', async () => {
    const log = await Log.open('', 65_536);
    let direct = 0;
    for (let count = 0; count < 300; count += 1) {
      const last = log.wal.lastIndex;
      const [isDirect, read] = await Promise.all([
        log.append(1 + ((count * 397) % 3000), count % 2 === 0),
        log.wal.read(last, last, 1),
      ]);
      expect(read).toMatchObject([{ index: last }]);
      if (isDirect) direct += 1;
    }
    expect(direct).toBeGreaterThan(0);
    expect(await log.append(WRITE_BYTES_MAX)).toBe(false);
    await log.verify();
  });

  test('wait until a sync has covered all buffered writes, including those before the file was opened', async () => {
    const storage = directStorage(MEMORY);
    const directory = temporaryDirectory();
    onTestFinished(await storage.lock(directory));
    const path = join(directory, 'file');
    writeFileSync(path, Buffer.alloc(8192));
    const [synced, file] = [await storage.open(path, 'update'), await storage.open(path, 'update')];
    onTestFinished(() => synced.close().then(() => file.close()));
    await synced.sync();
    // Both files open their second descriptors meanwhile, the unsynced one first.
    while (file.canWriteDirect!(512) || !synced.canWriteDirect!(512)) {
      expect(file.canWriteDirect!(512)).toBe(false);
      await nextTurn();
    }
    expect(file.canWriteDirect!(512)).toBe(false);
    await Promise.all([synced.write([Buffer.from('x')], 0), synced.sync()]);
    expect(synced.canWriteDirect!(512)).toBe(false);
    await synced.sync();
    expect(synced.canWriteDirect!(512)).toBe(true);
  });

  test('do not block the event loop while the disk hangs, and do not wait again after a slow write', async () => {
    // The fault must not end before the thread has met it, or the write would be fast.
    const hangs = join(temporaryDirectory(), 'hangs');
    const log = await Log.open(
      `fs.mkdirSync(${JSON.stringify(hangs)}); while (isFaulty()) sleep(1); sleep(2);`,
    );
    let appended: Promise<boolean> | undefined;
    await log.withFault(async () => {
      const last = log.wal.lastIndex;
      appended = log.append();
      do await nextTurn();
      while (!existsSync(hangs));
      await nextTurn();
      expect([isAnyThreadWriting(), log.wal.lastIndex]).toEqual([true, last]);
    });
    expect(await appended).toBe(true);
    expect(isAnyThreadWriting()).toBe(false);
    const wait = vi.spyOn(Atomics, 'wait');
    onTestFinished(() => wait.mockRestore());
    await log.append();
    expect(wait).not.toHaveBeenCalled();
    await log.verify();
  });

  test('block only if allowed, after all nextTick callbacks, and not twice without a turn of the loop', async () => {
    // The thread's clock stands still, so the disk counts as fast on any machine.
    const log = await Log.open('performance.now = () => 0;');
    await log.withFault(() => log.append());
    const order: string[] = [];
    const { wait } = Atomics;
    const spy = vi.spyOn(Atomics, 'wait').mockImplementation((state, at, value) => {
      order.push('wait');
      while (wait(state as never, at, value as never) === 'ok');
      return 'ok';
    });
    onTestFinished(() => spy.mockRestore());
    await log.append(100, false);
    expect(order).toEqual([]);
    await new Promise((resolve) => {
      log.wal.appendDirect(log.next(), true, () => log.wal.appendDirect(log.next(), true, resolve));
      process.nextTick(() => process.nextTick(() => order.push('send')));
    });
    expect(order).toEqual(['send', 'wait']);
  });

  test.each([
    ['the device rejects their alignment', failWith('EINVAL'), false],
    ['the thread dies', 'write(512); process.exit(1);', false],
    ['the write is short', 'return write(512);', true],
  ])('are completed in the thread pool if %s', async (_, fault, continues) => {
    const log = await Log.open(fault);
    await log.withFault(() => log.append(3000));
    expect(await log.append()).toBe(continues);
    await log.verify();
  });

  test.each(['ENOSPC', 'EDQUOT'] as const)('can be retried with a shorter batch after %s', async (code) => {
    const log = await Log.open(`write(); ${failWith(code)}`);
    await log.withFault(() =>
      expect(log.append(3000)).rejects.toMatchObject({ code: 'WAL_FULL', retryable: true }),
    );
    await log.untilDirect();
    await log.verify();
  });

  test('make the log reject all further appends after an I/O error', async () => {
    const log = await Log.open(failWith('EIO'));
    const failure = { code: 'WAL_IO', message: expect.stringContaining('check the system log') as string };
    await log.withFault(() => expect(log.append()).rejects.toMatchObject(failure));
    await expect(log.append()).rejects.toMatchObject(failure);
    await log.verify();
  });
});
