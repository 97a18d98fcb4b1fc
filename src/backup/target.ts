/** A backup location: a directory, or a prefix in an S3 bucket. */
import type { ByteStream } from './file.ts';

/** Names are relative to the target, with `/` after a folder. */
export interface BackupTarget {
  /** The shortest time between two writes of the same name. */
  readonly overwriteIntervalMs: number;
  /** How many files are worth reading at once. */
  readonly parallelReads: number;
  /** Returns the full name of a file, as an operator writes it. */
  pathOf(name: string): string;
  /** Returns the names of the files and folders in a folder, which is `''` or ends with `/`. */
  list(folder: string): Promise<string[]>;
  /** Returns `null` if there is no such file. The caller must iterate over the result. */
  read(name: string): Promise<ByteStream | null>;
  /** Writes a file atomically and durably. */
  write(name: string, content: ByteStream): Promise<void>;
  /** A missing file is not an error. */
  remove(name: string): Promise<void>;
  /**
   * Removes the unfinished files in a folder that have not changed for `idleMs`. `isOurs` receives the name
   * that a file of an older release was going to get.
   */
  tidy(folder: string, idleMs: number, isOurs: (name: string) => boolean): Promise<void>;
  /**
   * Whether removed and overwritten files keep using space indefinitely, as old versions; `null` if unknown.
   */
  keepsRemovedFiles(): Promise<boolean | null>;
  /** Aborts all requests and closes all connections. */
  close(): void;
}

export function isFolder(name: string): boolean {
  return name === '' || name.endsWith('/');
}
