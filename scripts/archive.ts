/**
 * `npm run archive -- [--target linux-x64|linux-arm64] [--out DIRECTORY]`: builds an archive that runs
 * without Node and npm, and its checksum. Only its Node depends on the target, by default this machine.
 */
import { hash } from 'node:crypto';
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import manifest from '../package.json' with { type: 'json' };
import { CliError } from '../src/common/cli-error.ts';
import { type NodeFiles, nodeFor, OWN_TARGET } from './build/archive-node.ts';
import { bundle } from './build/bundle.ts';
import { install } from './build/installation.ts';
import type { Component } from './build/licenses.ts';
import { writeTarball } from './build/tar.ts';

const ROOT = resolve(import.meta.dirname, '..');

/** Node is not in `bin`, so that putting `bin` on the PATH does not hide the machine's own. */
const LAUNCHER = `#!/bin/sh
# Runs kvorum with the Node of this archive, also through a symbolic link.
kvorum_launcher=$(command -p readlink -f -- "$0") || exit
exec "\${kvorum_launcher%/*/*}/libexec/node" "\${kvorum_launcher%/*/*}/dist/cli/main.js" "$@"
`;

function componentOf({ version, license }: NodeFiles): Component {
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

async function assemble(folder: string, node: NodeFiles): Promise<void> {
  install(ROOT, folder, [componentOf(node), ...(await bundle(ROOT))]);
  for (const name of manifest.files)
    cpSync(join(ROOT, name), join(folder, name), { recursive: true, force: false });
  cpSync(node.program, join(folder, 'libexec/node'));
  mkdirSync(join(folder, 'bin'));
  writeFileSync(join(folder, 'bin/kvorum'), LAUNCHER);
}

const { target, out } = parseArgs({
  options: { target: { type: 'string', default: OWN_TARGET }, out: { type: 'string', default: '.' } },
}).values;
const name = `kvorum-${manifest.version}-${target}`;
const archive = resolve(out, `${name}.tar.gz`);
const staging = mkdtempSync(join(tmpdir(), 'kvorum-archive-'));
try {
  await assemble(join(staging, name), nodeFor(target, staging));
  mkdirSync(out, { recursive: true });
  await writeTarball(archive, staging, name, [`${name}/libexec/node`]);
  writeFileSync(`${archive}.sha256`, `${hash('sha256', readFileSync(archive))}  ${name}.tar.gz\n`);
  console.log(archive);
} catch (error) {
  if (!(error instanceof CliError)) throw error;
  console.error(error.message);
  process.exitCode = 1;
} finally {
  rmSync(staging, { recursive: true });
}
