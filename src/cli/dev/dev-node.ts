/** The process of one node of `kvorum dev`. */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { pathToFileURL } from 'node:url';
import type { LogRecord } from '../../server/log-text.ts';
import { programFile } from '../../server/package-files.ts';

const MAIN = programFile('cli/main');
const WITH_PARENT = pathToFileURL(programFile('cli/dev/with-parent')).href;

export interface DevNodeAddress {
  readonly id: string;
  readonly shard: string;
  readonly port: number;
  readonly url: string;
}

export class DevNode {
  readonly address: DevNodeAddress;
  readonly #flags: readonly string[];
  #child: ChildProcess | null = null;

  constructor(address: DevNodeAddress, flags: readonly string[]) {
    this.address = address;
    this.#flags = flags;
  }

  get pid(): number | undefined {
    return this.#child?.pid;
  }

  /**
   * Runs the node's process until it exits. Resolves to its exit code, or to the signal that terminated it.
   */
  async run(log: (record: LogRecord) => void): Promise<number | NodeJS.Signals> {
    // Settings meant for a real cluster, such as its backup location, must not apply to these nodes.
    const env = Object.fromEntries(
      Object.entries(process.env).filter(([name]) => !name.startsWith('KVORUM_')),
    );
    // Detached, so that Ctrl-C reaches only the parent, which then knows why its nodes exit.
    const child = spawn(process.execPath, ['--import', WITH_PARENT, MAIN, 'serve', ...this.#flags], {
      env,
      detached: true,
    });
    this.#child = child;
    for (const input of [child.stdout, child.stderr])
      createInterface({ input }).on('line', (line) => log({ node: this.address.id, ...recordOf(line) }));
    const [code, signal] = (await once(child, 'close')) as [number, NodeJS.Signals | null];
    this.#child = null;
    return signal ?? code;
  }

  /** Stops the process, even if it is suspended. */
  stop(): void {
    this.#child?.kill('SIGTERM');
    this.#child?.kill('SIGCONT');
  }
}

/** Parses a log line. A line that is not JSON is a startup error, or was truncated when the node exited. */
function recordOf(line: string): LogRecord {
  try {
    if (line.startsWith('{"level"')) return JSON.parse(line) as LogRecord;
  } catch {
    // Not valid JSON, so the line is shown as plain text.
  }
  return { level: 50, time: Date.now(), msg: line };
}
