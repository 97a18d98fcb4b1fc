/** The process of one node of `kvorum dev`. */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { extname } from 'node:path';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import type { LogRecord } from '../../server/log-text.ts';

/** `.ts` in a checkout, `.js` in a build. */
const ENDING = extname(import.meta.url);
const MAIN = fileURLToPath(new URL(`../main${ENDING}`, import.meta.url));
const WITH_PARENT = new URL(`with-parent${ENDING}`, import.meta.url).href;

export interface Place {
  readonly id: string;
  readonly shard: string;
  readonly port: number;
  readonly url: string;
}

export class DevNode {
  readonly place: Place;
  readonly #flags: readonly string[];
  #child: ChildProcess | null = null;

  constructor(place: Place, flags: readonly string[]) {
    this.place = place;
    this.#flags = flags;
  }

  get pid(): number | undefined {
    return this.#child?.pid;
  }

  /** Runs a process to its end. Resolves to its exit code, or to the signal that ended it. */
  async run(log: (record: LogRecord) => void): Promise<number | NodeJS.Signals> {
    // The settings of a real cluster, its backups for example, must not reach these nodes.
    const env = Object.fromEntries(
      Object.entries(process.env).filter(([name]) => !name.startsWith('KVORUM_')),
    );
    // Detached, so that Ctrl-C reaches only the parent, which then knows why its nodes end.
    const child = spawn(process.execPath, ['--import', WITH_PARENT, MAIN, 'serve', ...this.#flags], {
      env,
      detached: true,
    });
    this.#child = child;
    for (const input of [child.stdout, child.stderr])
      createInterface({ input }).on('line', (line) => log({ node: this.place.id, ...recordOf(line) }));
    const [code, signal] = (await once(child, 'close')) as [number, NodeJS.Signals | null];
    this.#child = null;
    return signal ?? code;
  }

  /** Stops the process, a frozen one too. */
  stop(): void {
    this.#child?.kill('SIGTERM');
    this.#child?.kill('SIGCONT');
  }
}

/** A line that is no JSON tells why the node did not start, or was cut off by the node's end. */
function recordOf(line: string): LogRecord {
  try {
    if (line.startsWith('{"level"')) return JSON.parse(line) as LogRecord;
  } catch {
    // Shown as it is.
  }
  return { level: 50, time: Date.now(), msg: line };
}
