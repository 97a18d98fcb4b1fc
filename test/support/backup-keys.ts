/** Keys for tests of encrypted backups. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { generateX25519Identity, identityToRecipient } from 'age-encryption';
import { onTestFinished } from 'vitest';
import { temporaryDirectory } from './temporary.ts';
import { useBackupKeys } from '../../src/backup/encryption.ts';

export interface TestKey {
  readonly identity: string;
  readonly recipient: string;
  readonly file: string;
}

export async function newKey(): Promise<TestKey> {
  const [identity, file] = [await generateX25519Identity(), join(temporaryDirectory(), 'backup.key')];
  writeFileSync(file, `${identity}\n`);
  return { identity, file, recipient: await identityToRecipient(identity) };
}

/** Gives this process the keys until the test ends. */
export function useKeys(...keys: readonly Pick<TestKey, 'file'>[]): void {
  useBackupKeys(keys.map(({ file }) => file));
  onTestFinished(() => useBackupKeys([]));
}
