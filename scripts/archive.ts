/**
 * `npm run archive -- [--out DIRECTORY]`: builds an archive that runs without Node and npm, and its checksum.
 * It contains the Node that runs this script, so it is for this machine's system and processor.
 */
import { execFileSync } from 'node:child_process';
import { hash } from 'node:crypto';
import { cpSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import manifest from '../package.json' with { type: 'json' };
import { bundle } from './build/bundle.ts';
import { install } from './build/installation.ts';
import type { Component } from './build/licenses.ts';

const ROOT = resolve(import.meta.dirname, '..');
const { platform, arch, execPath } = process;
const NAME = `kvorum-${manifest.version}-${platform}-${arch}`;

/** Node is not in `bin`, so that putting `bin` on the PATH does not hide the machine's own. */
const LAUNCHER = `#!/bin/sh
# Runs kvorum with the Node of this archive, also through a symbolic link.
kvorum_launcher=$(command -p readlink -f -- "$0") || exit
exec "\${kvorum_launcher%/*/*}/libexec/node" "\${kvorum_launcher%/*/*}/dist/cli/main.js" "$@"
`;

function fail(message: string): never {
  console.error(message);
  process.exit(1);
}

function nodeComponent(): Component {
  // The layouts of the npm package `node`, and of a download from nodejs.org.
  const license = [`node_modules/node-${platform}-${arch}`, `node_modules/node-bin-${platform}-${arch}`, '.']
    .map((folder) => join(execPath, '../..', folder, 'LICENSE'))
    .find(existsSync);
  if (license === undefined)
    fail(
      `${execPath} has no licence file: run npm ci, which installs a Node that has one, and npm run archive`,
    );
  const version = process.versions.node;
  const text = readFileSync(license, 'utf8').trim();
  return {
    name: 'Node.js',
    version,
    license: 'MIT',
    text,
    isNpmPackage: false,
    cpeProduct: 'nodejs:node.js',
  };
}

async function assemble(folder: string, node: Component): Promise<void> {
  install(ROOT, folder, [node, ...(await bundle(ROOT))]);
  for (const name of manifest.files)
    cpSync(join(ROOT, name), join(folder, name), { recursive: true, force: false });
  cpSync(execPath, join(folder, 'libexec/node'));
  mkdirSync(join(folder, 'bin'));
  writeFileSync(join(folder, 'bin/kvorum'), LAUNCHER, { mode: 0o755 });
  // A service's user must be able to run the files, whatever the umask of the checkout was.
  execFileSync('chmod', ['-R', 'u=rwX,go=rX', folder]);
}

if (platform === 'win32') fail('there is no archive for Windows: build it in WSL 2, or use npm pack');
const { values } = parseArgs({ options: { out: { type: 'string', default: '.' } } });
const archive = resolve(values.out, `${NAME}.tar.gz`);
const node = nodeComponent();
mkdirSync(values.out, { recursive: true });
const staging = mkdtempSync(join(tmpdir(), 'kvorum-archive-'));
try {
  await assemble(join(staging, NAME), node);
  // Unpacked by root, the files would otherwise belong to the user id that built them.
  const owner = platform === 'linux' ? ['--owner=0', '--group=0'] : ['--uid=0', '--gid=0'];
  execFileSync('tar', ['-czf', archive, ...owner, '--numeric-owner', '-C', staging, NAME]);
} finally {
  rmSync(staging, { recursive: true });
}
writeFileSync(`${archive}.sha256`, `${hash('sha256', readFileSync(archive))}  ${NAME}.tar.gz\n`);
console.log(archive);
