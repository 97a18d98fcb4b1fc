/** A place for backups: a directory, or a prefix in a bucket of S3. */
import type { Pieces } from './file.ts';

/** Names are relative to the target, with `/` after a folder. */
export interface Target {
  /** The shortest time between two writes of the same name. */
  readonly overwriteIntervalMs: number;
  /** Returns the full name of a file, as an operator writes it. */
  pathOf(name: string): string;
  /** Returns the names of the files and folders in a folder, which is `''` or ends with `/`. */
  list(folder: string): Promise<string[]>;
  /** Returns `null` if there is no such file. The caller must iterate over the result. */
  read(name: string): Promise<Pieces | null>;
  /** The file appears whole and durable, or not at all. */
  write(name: string, content: Pieces): Promise<void>;
  /** A missing file is no error. */
  remove(name: string): Promise<void>;
  /** Removes from a folder what killed writers have left. */
  tidy(folder: string): Promise<void>;
  /** Whether removed and overwritten files take space for ever, as old versions; `null` if unknown. */
  keepsRemovedFiles(): Promise<boolean | null>;
  /** Ends all requests and connections. */
  close(): void;
}

export type Environment = Readonly<Record<string, string | undefined>>;
