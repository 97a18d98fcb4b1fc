/** Backups in a directory, which only its owner can read. */
import { open, readdir, rm, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { replaceFile } from '../files/export.ts';
import { isPartialName } from '../files/partial-file.ts';
import { nullIfMissing } from '../wal/errors.ts';
import type { ByteStream } from './file.ts';
import type { BackupTarget } from './target.ts';

/** The temporary file of releases up to 0.10. */
const OLD_PARTIAL_NAME = /^(.+)\.[0-9a-f]{8}\.part$/;

export class DirectoryTarget implements BackupTarget {
  readonly overwriteIntervalMs: number = 0;
  readonly parallelReads: number = 8;
  readonly #root: string;

  constructor(root: string) {
    this.#root = root;
  }

  pathOf(name: string): string {
    return join(this.#root, name);
  }

  async list(folder: string): Promise<string[]> {
    return (await readdir(this.pathOf(folder)).catch(nullIfMissing)) ?? [];
  }

  async read(name: string): Promise<ByteStream | null> {
    const file = await open(this.pathOf(name)).catch(nullIfMissing);
    return file?.createReadStream() ?? null;
  }

  write(name: string, content: ByteStream): Promise<void> {
    return replaceFile(this.pathOf(name), content);
  }

  remove(name: string): Promise<void> {
    return rm(this.pathOf(name), { force: true });
  }

  async tidy(folder: string, idleMs: number, isOurs: (name: string) => boolean): Promise<void> {
    for (const name of await this.list(folder)) {
      if (!isPartialName(name) && !isOurs(OLD_PARTIAL_NAME.exec(name)?.[1] ?? '')) continue;
      const found = await stat(this.pathOf(folder + name)).catch(nullIfMissing);
      if (found !== null && Date.now() - found.mtimeMs > idleMs) await this.remove(folder + name);
    }
  }

  keepsRemovedFiles(): Promise<boolean> {
    return Promise.resolve(false);
  }

  close(): void {}
}
