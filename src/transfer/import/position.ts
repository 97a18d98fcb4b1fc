/** The positions that an import stores for each of its sources. */
import type { Position } from './batches.ts';

/** A position from which no replication stream can resume. */
export const COPYING: Position = { textAfter: (done) => `copy:${done}` };

export interface StreamPosition {
  readonly id: string;
  readonly offset: number;
  /** The database that the stream has selected at the offset. */
  readonly database: number;
  /** The number of commands after the offset that have also been applied. */
  readonly done: number;
  /** The offset after the last command that has changed data. */
  readonly lastWrite: number;
  /** See `InexactScores.text`. */
  readonly inexact: string;
}

export function formatPosition({ id, offset, database, done, lastWrite, inexact }: StreamPosition): string {
  return `${id}:${offset}:${database}:${done}${lastWrite === offset ? '' : `:${lastWrite}`}${inexact}`;
}

export function parsePosition(text: string | undefined): StreamPosition | null {
  const [, id, offset, database, done, lastWrite = offset, inexact = ''] =
    /^(\w+):(\d+):(\d+):(\d+)(?::(\d+))?( .*)?$/.exec(text ?? '') ?? [];
  return id === undefined
    ? null
    : {
        id,
        offset: Number(offset),
        database: Number(database),
        done: Number(done),
        lastWrite: Number(lastWrite),
        inexact,
      };
}
