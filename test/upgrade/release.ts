/**
 * The previous release, as stored in git. Until the upgrade is finalized, nodes of the two releases take part
 * in one cluster and open each other's directories. The previous release runs from its sources, with the
 * dependencies of this one.
 */
import { mkdtemp, rm, symlink } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { run } from '../support/processes.ts';

/** The commit of each release. */
const RELEASES = {
  '0.1.0': 'bde0d11d82bca559c90088055011a62823f195da',
  '0.4.0': '9dbfbaa3523af27f8e6b8391072523f122e39dd9',
  '0.5.0': 'f3ea7845048f722e48ed22a35dd6fbdd259e0dde',
} as const;
const ROOT = resolve(import.meta.dirname, '../..');

/** Accepts a clone of any owner: in a container the owner is often another user. */
const git = (args: readonly string[]): Promise<unknown> =>
  run('git', ['-c', `safe.directory=${ROOT}`, ...args], { cwd: ROOT });

export class PreviousRelease {
  readonly directory: string;

  private constructor(directory: string) {
    this.directory = directory;
  }

  /** Rejects if the commit is missing in git. */
  static async checkOut(release: keyof typeof RELEASES = '0.1.0'): Promise<PreviousRelease> {
    const directory = await mkdtemp(join(tmpdir(), 'kvorum-release-'));
    const archive = join(directory, 'release.tar');
    try {
      const take = ['archive', '--output', archive, RELEASES[release], 'src', 'package.json'];
      // The clone may be shallow.
      await git(take).catch(() => git(['fetch', '--quiet', '--unshallow']).then(() => git(take)));
      await run('tar', ['-xf', archive, '-C', directory]);
    } catch (error) {
      await rm(directory, { recursive: true });
      throw new Error(
        `cannot extract the previous release from git: ${(error as Error).message.trim()}. This needs git, tar and a clone with its ` +
          'history: git fetch --unshallow',
        { cause: error },
      );
    }
    await symlink(join(ROOT, 'node_modules'), join(directory, 'node_modules'));
    return new PreviousRelease(directory);
  }

  /** The entry script that starts a node. */
  get main(): string {
    return join(this.directory, 'src/cli/main.ts');
  }

  /**
   * Loads a module from the release's sources. The caller specifies its type, which is that of the current
   * release if nothing has changed.
   */
  async load<Module>(path: string): Promise<Module> {
    return (await import(join(this.directory, 'src', path))) as Module;
  }

  remove(): Promise<void> {
    return rm(this.directory, { recursive: true, force: true });
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.remove();
  }
}
