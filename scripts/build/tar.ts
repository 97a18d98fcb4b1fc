/** Packs a folder with the same owner and modes on every platform, including Windows, which has neither. */
import { createWriteStream, readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { createGzip } from 'node:zlib';
import { pack } from 'tar-stream';

/**
 * Writes the folder `name` in `parent` to a compressed tar file. Everything belongs to root and is readable
 * by all. Scripts and the files in `binaries` are executable.
 */
export async function writeTarball(
  file: string,
  parent: string,
  name: string,
  binaries: readonly string[],
): Promise<void> {
  const tar = pack();
  function add(path: string): void {
    const source = join(parent, path);
    if (statSync(source).isDirectory()) {
      tar.entry({ name: `${path}/`, type: 'directory', mode: 0o755 });
      for (const child of readdirSync(source).sort()) add(`${path}/${child}`);
      return;
    }
    const content = readFileSync(source);
    const isExecutable = binaries.includes(path) || content.toString('latin1', 0, 2) === '#!';
    tar.entry({ name: path, mode: isExecutable ? 0o755 : 0o644 }, content);
  }
  add(name);
  tar.finalize();
  await pipeline(tar, createGzip(), createWriteStream(file));
}
