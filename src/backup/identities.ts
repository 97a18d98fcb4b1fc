/** Identity files, as `age-keygen` writes them: one private key on each line that is no comment. */
import { readFile } from 'node:fs/promises';
import { bech32 } from '@scure/base';
import { messageOf } from '../common/errors.ts';
import { decodeText } from '../formats/decode.ts';
import { BackupError } from './errors.ts';

const IDENTITY_PREFIX = /^age-secret-key-(?:pq-)?$/;
const RECIPIENT_PREFIX = /^age(?:1pq)?$/;

/** Returns the empty string if the checksum is wrong. */
function prefixOf(key: string): string {
  const decoded = bech32.decodeUnsafe(key, false);
  return decoded ? decoded.prefix : '';
}

export function isRecipient(text: string): boolean {
  return text.startsWith('age1') && RECIPIENT_PREFIX.test(prefixOf(text));
}

export async function readIdentities(file: string): Promise<string[]> {
  const bytes = await readFile(file).catch((error: unknown) => {
    throw new BackupError(
      `the backup key ${file} can't be read (${messageOf(error)}); pass --backup-key with a copy of it`,
    );
  });
  return identitiesIn(file, decodeText(bytes));
}

/** `file`: the name for error messages, which never show a line. */
export function identitiesIn(file: string, text: string): string[] {
  const lines = text.split(/[\r\n]+/).map((line) => line.trim().toUpperCase());
  const keys = lines.filter((line) => line !== '' && !line.startsWith('#'));
  if (keys.length > 0 && keys.every((key) => IDENTITY_PREFIX.test(prefixOf(key)))) return keys;
  throw new BackupError(
    `the backup key ${file} is invalid; each line must be a complete AGE-SECRET-KEY-… or a comment. If the file has a passphrase, pipe age -d ${file} into the command, with --backup-key /dev/stdin`,
  );
}
