/** Loads one backup file into a state machine. */
import { loadSnapshot } from '../files/load-snapshot.ts';
import { FitCheck } from '../memory/fit-check.ts';
import { UnknownWriteError } from '../store/apply-batch.ts';
import { FormatError } from '../store/base/bytes.ts';
import { StateMachine } from '../store/state-machine.ts';
import { CorruptError } from '../wal/errors.ts';
import { decrypted } from './encryption.ts';
import { BackupError } from './errors.ts';
import { type ByteStream, decodeFile, FileCheck, type Header } from './file.ts';

export interface LoadedBackup extends Header {
  readonly store: StateMachine;
  readonly completeUntil: number;
}

export async function loadBackup(name: string, file: ByteStream): Promise<LoadedBackup> {
  const store = new StateMachine();
  const decoder = store.beginRestore();
  const fit = new FitCheck(0);
  const check = new FileCheck(name, 'backup');
  await loadSnapshot(decoder, decodeFile(check, decrypted(name, file)), () =>
    checkMemory(fit, name, decoder),
  );
  const header = check.finish();
  return { ...header, store, completeUntil: header.clock ?? header.time };
}

/** Converts the store's errors about invalid data into errors that name their source. */
export function withContext<Result>(source: string, loading: Promise<Result>): Promise<Result> {
  return loading.catch((error: unknown) => {
    if (error instanceof CorruptError) throw new BackupError(`${source}: ${error.what}; use another copy`);
    if (error instanceof FormatError || error instanceof UnknownWriteError)
      throw new BackupError(`${source}: ${error.message}`, { cause: error });
    throw error;
  });
}

export function checkMemory(
  fit: FitCheck,
  name: string,
  { bytes, packedBytes }: Pick<StateMachine, 'bytes' | 'packedBytes'>,
): void {
  if (fit.neededHeap(1, bytes, packedBytes) === null) return;
  throw new BackupError(
    `${name}: this process ran out of memory after ${bytes} bytes of data; pass as much --memory as the nodes had`,
  );
}
