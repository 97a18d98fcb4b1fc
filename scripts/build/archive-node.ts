/**
 * The Node of the archive. It is pinned apart from the development dependency `node`, which can only have a
 * version that npm also offers for macOS. CONTRIBUTING.md describes how to update it.
 */
import { execFileSync, spawnSync } from 'node:child_process';
import { hash } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { CliError } from '../../src/common/cli-error.ts';

export const NODE_VERSION = '24.24.0';
/** By target: the output of `npm view node-<target>@<version> dist.integrity`. */
const INTEGRITY: ReadonlyMap<string, string> = new Map([
  [
    'linux-x64',
    'sha512-xYN4A7XAcYxmqIBttSk7fqc+bJzsZoID7vOkRt0Q15P21Sjc9NdoOQWk94YYs8LQNaCUhN7P0Kz0quC7Q6+/TA==',
  ],
  [
    'linux-arm64',
    'sha512-pxQg6NSyNSbDkc/kp1M+AiVWL5piml+GwA7qVlho/cwdJ/7EHbxWGlyM4rnaDtsSN6opRIRQb3mt0tzoslDotQ==',
  ],
]);

export const OWN_TARGET: string = `${process.platform}-${process.arch}`;

export interface NodeFiles {
  readonly version: string;
  readonly program: string;
  readonly license: string;
}

/** Downloads the pinned Node into `scratch`. A machine of another kind, such as a Mac, can pack its own. */
export function nodeFor(target: string, scratch: string): NodeFiles {
  const integrity = INTEGRITY.get(target);
  if (integrity !== undefined) return download(`node-${target}`, integrity, scratch);
  if (target === OWN_TARGET && process.platform !== 'win32') return runningNode();
  throw new CliError(
    `an archive for ${target} can't be built here; pass --target ${[...INTEGRITY.keys()].join(' or ')}`,
  );
}

function download(name: string, integrity: string, cwd: string): NodeFiles {
  const spec = `${name}@${NODE_VERSION}`;
  // npm knows the user's registry and has a cache. On Windows, only a shell can start it.
  const { status } = spawnSync(`npm pack ${spec} --pack-destination . --loglevel error`, {
    cwd,
    shell: true,
    stdio: ['ignore', 'ignore', 'inherit'],
  });
  if (status !== 0) throw new CliError(`npm could not download ${spec}, which the archive includes`);
  const file = `${name}-${NODE_VERSION}.tgz`;
  const actual = `sha512-${hash('sha512', readFileSync(join(cwd, file)), 'base64')}`;
  if (actual !== integrity)
    throw new CliError(
      `${spec} has the hash ${actual} instead of ${integrity}; check npm's registry, and the hash in ${import.meta.filename}`,
    );
  const [program, license] = ['package/bin/node', 'package/LICENSE'];
  execFileSync('tar', ['-xzf', file, program, license], { cwd });
  return { version: NODE_VERSION, program: join(cwd, program), license: join(cwd, license) };
}

function runningNode(): NodeFiles {
  const program = process.execPath;
  // The layouts of the npm package `node`, and of a download from nodejs.org.
  const license = [`node_modules/node-${OWN_TARGET}`, `node_modules/node-bin-${OWN_TARGET}`, '.']
    .map((folder) => join(program, '../..', folder, 'LICENSE'))
    .find(existsSync);
  if (license === undefined)
    throw new CliError(
      `${program} has no licence file: run npm ci, which installs a Node that has one, and npm run archive`,
    );
  return { version: process.versions.node, program, license };
}
