import { randomBytes } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { generateHybridIdentity, identityToRecipient } from 'age-encryption';
import { expect, test } from 'vitest';
import { decrypted, Encryption } from './encryption.ts';
import { OutageError } from './errors.ts';
import type { ByteStream } from './file.ts';
import { isRecipient } from './identities.ts';
import { newKey, useKeys } from '../../test/support/backup-keys.ts';

const CONTENT = randomBytes(200_000);
const CHUNK_BYTES = 65_536 + 16;

const joined = async (pieces: ByteStream) => Buffer.concat(await Array.fromAsync(pieces));
const encrypt = async (...recipients: string[]) =>
  joined((await Encryption.to(recipients)).encrypt([CONTENT]));
const opens = async (file: ByteStream) => (await joined(decrypted('shop.backup', file))).equals(CONTENT);

test('the key of each recipient opens a file, however its bytes arrive, and a plain file needs none', async () => {
  expect(await opens([CONTENT.subarray(0, 3), CONTENT.subarray(3)])).toBe(true);
  const keys = [await newKey(), await newKey()];
  const file = await encrypt(...keys.map(({ recipient }) => recipient));
  for (const key of keys) {
    useKeys(key);
    expect(
      await opens([...Array.from(file.subarray(0, 500), (byte) => Buffer.of(byte)), file.subarray(500)]),
    ).toBe(true);
  }
});

test('a post-quantum key works, but not together with another kind', async () => {
  const [key, identity] = [await newKey(), await generateHybridIdentity()];
  const recipient = await identityToRecipient(identity);
  writeFileSync(key.file, identity);
  useKeys(key);
  expect([isRecipient(recipient), await opens([await encrypt(recipient)])]).toEqual([true, true]);
  await expect(encrypt(recipient, key.recipient)).rejects.toThrow("can't mix");
});

test('a truncated, extended or altered file is an error that names it', async () => {
  const key = await newKey();
  useKeys(key);
  const file = await encrypt(key.recipient);
  const lastChunk = file.length - (CONTENT.length % 65_536) - 16;
  const damaged = [
    ...[30, 100, 170, 190, lastChunk - CHUNK_BYTES, lastChunk, file.length - 1].map((end) =>
      file.subarray(0, end),
    ),
    Buffer.concat([file, Buffer.of(0)]),
    ...[25, 60, 110, 150, 175, 1000, file.length - 1].map((at) => file.with(at, file[at]! ^ 1)),
  ];
  for (const bytes of damaged)
    await expect(opens([bytes])).rejects.toThrow(/^shop\.backup: (is truncated or corrupt|no key)/);
});

test('a failed read is not taken for corruption, and a reader that stops closes the file', async () => {
  const key = await newKey();
  useKeys(key);
  const file = await encrypt(key.recipient);
  let closed = 0;
  async function* pieces() {
    try {
      for (let at = 0; at < 190_000; at += 1000) yield file.subarray(at, at + 1000);
      throw new OutageError('down');
    } finally {
      closed++;
    }
  }
  await expect(opens(pieces())).rejects.toThrow(OutageError);
  for await (const _ of decrypted('shop.backup', pieces())) break;
  expect(closed).toBe(2);
});

test('a missing, wrong or mistyped key is an error that names the file, and never shows the key', async () => {
  const [key, other] = [await newKey(), await newKey()];
  const file = [await encrypt(key.recipient)];
  await expect(opens(file)).rejects.toThrow('shop.backup: is encrypted; pass --backup-key');
  useKeys(other);
  await expect(opens(file)).rejects.toThrow(`shop.backup: no key in ${other.file} opens it`);
  useKeys({ file: `${key.file}.lost` });
  await expect(opens(file)).rejects.toThrow(`${key.file}.lost can't be read`);
  writeFileSync(other.file, key.identity.slice(0, -1));
  useKeys(other);
  const error = await opens(file).catch(String);
  expect(error).toContain(`${other.file} is invalid`);
  expect(error).not.toContain(key.identity.slice(20, 40));
  expect(isRecipient(key.recipient.slice(0, -1))).toBe(false);
});

test.each(['utf8', 'utf16le'] as const)('a key file that Windows has saved in %s works', async (encoding) => {
  const [key, other] = [await newKey(), await newKey()];
  writeFileSync(
    key.file,
    `\ufeff# old\r\n${other.identity}\r\n\r\n ${key.identity.toLowerCase()} \r\n`,
    encoding,
  );
  useKeys(key);
  expect(await opens([await encrypt(key.recipient)])).toBe(true);
});
