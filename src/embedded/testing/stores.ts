/** Stores and directories that are cleaned up when their test finishes. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished } from 'vitest';
import { asTerm } from '../../raft/types.ts';
import { Wal } from '../../wal/wal.ts';
import { IDENTITY } from '../journal.ts';
import { open, type Store, type StoreErrorCode, type StoreOptions } from '../index.ts';

export function folder(): string {
  const path = mkdtempSync(join(tmpdir(), 'kvorum-store-'));
  onTestFinished(() => rmSync(path, { recursive: true, force: true }));
  return path;
}

/** Returns the directory of an empty store of the oldest version, as releases up to 0.8.0 create it. */
export async function olderStore(): Promise<string> {
  const directory = folder();
  const { wal } = await Wal.open({
    directory,
    fsync: 'never',
    segmentBytes: 64 * 1024,
    identity: IDENTITY,
    bootstrap: { hardState: { term: asTerm(1), vote: null, recovering: false }, entries: [] },
    onFailure() {},
  });
  await wal.close();
  return directory;
}

export async function opened(options: StoreOptions = {}): Promise<Store> {
  const store = await open({ sync: 'never', ...options });
  onTestFinished(() => store.close());
  return store;
}

/** Matches an error by its code and a part of its message. */
export function storeError(message: string, code: StoreErrorCode = 'INVALID_ARGUMENT'): object {
  return expect.objectContaining({ code, message: expect.stringContaining(message) as string });
}
