/**
 * Encrypts whole backup files in the age format (https://age-encryption.org/v1), so that the program `age`
 * opens them too. A node has only public keys, and so can't read what it has archived. What it must know
 * about such a file is in its name: see `catalogue.ts`.
 */
import { hash } from 'node:crypto';
import { ReadableStream } from 'node:stream/web';
import type { Decrypter, Encrypter } from 'age-encryption';
import { messageOf } from '../common/errors.ts';
import { ENCRYPTED_MAGIC } from '../wal/snapshot-file.ts';
import { BackupError } from './errors.ts';
import { bufferOf, type ByteStream } from './file.ts';
import { readIdentities } from './identities.ts';

const TAG_DIGITS = 8;

/** The identity files of this process. Only commands set them, never a node. */
let keyFiles: readonly string[] = [];
let identities: Promise<string[]> | null = null;

/** The files are read once, when the first encrypted backup is. They may be pipes. */
export function useBackupKeys(files: readonly string[]): void {
  if (files !== keyFiles) [keyFiles, identities] = [files, null];
}

/** Returns a short digest for the name of an encrypted file. `facts` must hold no secret. */
export function tagOf(facts: readonly (string | number)[]): string {
  return hash('sha256', facts.join()).slice(0, TAG_DIGITS);
}

export class Encryption {
  /** Differs between sets of recipients. */
  readonly tag: string;
  readonly #encrypter: Encrypter;

  private constructor(tag: string, encrypter: Encrypter) {
    this.tag = tag;
    this.#encrypter = encrypter;
  }

  /** Rejects with a {@link BackupError} if a file can't be encrypted to these public keys. */
  static async to(recipients: readonly string[]): Promise<Encryption> {
    const encrypter = new (await import('age-encryption')).Encrypter();
    try {
      for (const recipient of recipients) encrypter.addRecipient(recipient);
      await encrypter.encrypt('');
    } catch (error) {
      throw new BackupError(messageOf(error));
    }
    return new Encryption(tagOf(recipients.toSorted()), encrypter);
  }

  async *encrypt(file: ByteStream): AsyncGenerator<Uint8Array, void, void> {
    yield* await this.#encrypter.encrypt(ReadableStream.from(file));
  }
}

/** Yields a file as it is, unless it is encrypted. `name`: the name of the file in error messages. */
export async function* decrypted(name: string, file: ByteStream): AsyncGenerator<Uint8Array, void, void> {
  let readError: unknown;
  const pieces = (async function* () {
    try {
      yield* file;
    } catch (error) {
      throw (readError = error);
    }
  })();
  try {
    let start = Buffer.alloc(0);
    while (start.length < ENCRYPTED_MAGIC.length) {
      const { done, value } = await pieces.next();
      if (done === true) break;
      start = Buffer.concat([start, bufferOf(value)]);
    }
    const whole = (async function* () {
      yield start;
      yield* pieces;
    })();
    const isEncrypted = start.toString('latin1', 0, ENCRYPTED_MAGIC.length) === ENCRYPTED_MAGIC;
    yield* isEncrypted ? await (await decrypterFor(name)).decrypt(ReadableStream.from(whole)) : whole;
  } catch (error) {
    if (error === readError || error instanceof BackupError) throw error;
    throw new BackupError(
      `${name}: is truncated or corrupt, and can't be decrypted (${messageOf(error)}); use another copy or another backup`,
    );
  } finally {
    await pieces.return();
  }
}

async function decrypterFor(name: string): Promise<Decrypter> {
  if (keyFiles.length === 0)
    throw new BackupError(
      `${name}: is encrypted; pass --backup-key with the file of its key, such as operator/backup.key`,
    );
  const decrypter = new (await import('age-encryption')).Decrypter();
  identities ??= Promise.all(keyFiles.map(readIdentities)).then((all) => all.flat());
  for (const identity of await identities) decrypter.addIdentity(identity);
  decrypter.addIdentity({
    unwrapFileKey() {
      throw new BackupError(
        `${name}: no key in ${keyFiles.join(', ')} opens it; also pass --backup-key with the key that the nodes were given at that time`,
      );
    },
  });
  return decrypter;
}
