/** CAs and certificates for tests, made by openssl. */
import { mkdtempSync, renameSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { certify, newKey, type Pair } from '../../../../src/cli/init/certificates.ts';

export type { Pair };

export const NODE_USAGE = 'extendedKeyUsage=serverAuth,clientAuth';
export const LOOPBACK = 'subjectAltName=IP:127.0.0.1,DNS:localhost';
export const AS_NODE: readonly string[] = [NODE_USAGE, LOOPBACK];
export const AS_CLIENT: readonly string[] = ['extendedKeyUsage=clientAuth'];
export const AS_CA: readonly string[] = ['basicConstraints=critical,CA:TRUE', 'keyUsage=keyCertSign'];

/** Creates a key and its certificate: see {@link certify}. */
export function issue(
  root: string,
  by: Pair | null,
  name: string,
  extensions: readonly string[],
  days: readonly [number, number] = [-1, 365],
): Pair {
  const key = newKey();
  return { key, cert: certify({ key, issuer: by, name, extensions, days }, root) };
}

type Files = Readonly<Record<string, string | Buffer>>;

/** Writes files into a new directory below `root`, and returns the directory. */
export function saved(root: string, files: Files): string {
  const directory = mkdtempSync(join(root, 'files-'));
  for (const [name, content] of Object.entries(files)) writeFileSync(join(directory, name), content);
  return directory;
}

/**
 * Creates `cert`, `key` and `ca` the way Kubernetes mounts a secret: as symlinks through the symlink
 * `..data`.
 */
export function mounted(root: string, files: Files): string {
  const directory = saved(root, {});
  for (const name of ['cert', 'key', 'ca']) symlinkSync(`..data/${name}`, join(directory, name));
  swap(directory, files);
  return directory;
}

/** Atomically replaces all {@link mounted} files. */
export function swap(directory: string, files: Files): void {
  symlinkSync(saved(directory, files), join(directory, '..new'));
  renameSync(join(directory, '..new'), join(directory, '..data'));
}

export function flagsFor(directory: string): string[] {
  return ['cert', 'key', 'ca'].flatMap((name) => [`--tls-${name}`, join(directory, name)]);
}
