/** The process of one node of `kvorum dev` or `kvorum/testing`. It ends when its parent does. */
import { type ChildProcess, spawn, type SpawnOptions } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { pathToFileURL } from 'node:url';
import { programFile } from '../../server/package-files.ts';

const MAIN = programFile('cli/main');
const WITH_PARENT = pathToFileURL(programFile('cli/dev/with-parent')).href;

export const HOST = '127.0.0.1';
/** Flags that decide whether a node is a proxy. */
export const PROXY_FLAGS: RegExp = /^--(proxy|standalone|cluster-enabled)(=|$)/;
/** Flags that can't be the same for all nodes. */
export const OWN_FLAGS: RegExp = /^--(id|port|http-port|http-url|announce|tls-port|data-dir|peers|join)(=|$)/;

export interface NodeProcessOptions extends Pick<SpawnOptions, 'detached' | 'env' | 'stdio'> {
  /** The arguments of `kvorum serve`. */
  readonly flags: readonly string[];
  /** The flags of Node itself. */
  readonly execArgv?: readonly string[];
}

export class NodeProcess {
  readonly #options: NodeProcessOptions;
  /** Null unless the node runs. */
  child: ChildProcess | null = null;

  constructor(options: NodeProcessOptions) {
    this.#options = options;
  }

  /**
   * Runs the node's process until it exits. Resolves to its exit code, or to the signal that terminated it.
   */
  async run(onLine: (line: string, isError: boolean) => void): Promise<number | NodeJS.Signals> {
    const { flags, execArgv = [], env, ...options } = this.#options;
    // Settings meant for a real cluster, such as its backup location, must not apply to these nodes.
    const inherited = Object.entries(process.env).filter(([name]) => !name.startsWith('KVORUM_'));
    const child = spawn(
      process.execPath,
      [...execArgv, '--import', WITH_PARENT, MAIN, 'serve', '--disposable', ...flags],
      {
        ...options,
        env: { ...env, ...Object.fromEntries(inherited) },
      },
    );
    this.child = child;
    for (const input of [child.stdout, child.stderr])
      if (input) createInterface({ input }).on('line', (line) => onLine(line, input === child.stderr));
    try {
      const [code, signal] = (await once(child, 'close')) as [number, NodeJS.Signals | null];
      return signal ?? code;
    } finally {
      this.child = null;
    }
  }

  /** Stops the process, even if it is suspended. */
  stop(): void {
    this.child?.kill('SIGTERM');
    if (process.platform !== 'win32') this.child?.kill('SIGCONT');
  }
}
