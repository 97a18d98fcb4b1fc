/** Starts a supervisor, and calls its functions. Uses no timer, because the test may have replaced them. */
import { spawn } from 'node:child_process';
import { rmSync } from 'node:fs';
import type { Socket } from 'node:net';
import { announceEndedLeases } from '../common/ended-leases.ts';
import { Caller } from '../common/ipc.ts';
import { programFile } from '../server/package-files.ts';
import type { EndedLeases, Layout, LogLine, Supervisor } from './protocol.ts';

/** Variables that are meant for the test runner, or for a node that a service manager has started. */
const IGNORED_VARIABLES =
  /^(?:NODE_(?!COMPILE_CACHE|DISABLE_COMPILE_CACHE)|NOTIFY_SOCKET$|WATCHDOG_|JOURNAL_STREAM$|FORCE_COLOR$)/;
/** The length of a log beyond which its older half is dropped. */
const LOG_LENGTH_MAX = 2 ** 21;

export class SupervisorProcess {
  readonly caller: Caller<Supervisor>;
  readonly logs: Map<string, string> = new Map();
  #directory: string | undefined;
  #httpPorts: readonly number[] = [];
  #closed: Promise<void> | undefined;

  constructor() {
    const inherited = Object.entries(process.env).filter(([name]) => !IGNORED_VARIABLES.test(name));
    // Detached, so that it can clean up after a signal to the test's whole process group.
    const child = spawn(process.execPath, [programFile('cli/dev/supervisor/main')], {
      detached: true,
      // Node passes this variable on unless it is given.
      env: { ...Object.fromEntries(inherited), NODE_V8_COVERAGE: '' },
      stdio: ['ignore', 'ignore', 'pipe', 'ipc'],
    });
    this.caller = new Caller(child);
    let errors = '';
    (child.stderr as Socket | null)?.on('data', (data) => (errors += String(data))).unref();
    child.channel?.unref();
    child.on('message', ({ node, line, endedLeases }: Partial<LogLine & EndedLeases>) => {
      if (endedLeases !== undefined) announceEndedLeases({ ports: this.#httpPorts, ids: endedLeases });
      if (node === undefined) return;
      const log = `${this.logs.get(node) ?? ''}${line}\n`;
      this.logs.set(node, log.length > LOG_LENGTH_MAX ? log.slice(-LOG_LENGTH_MAX / 2) : log);
    });
    child.on('error', (error) => this.caller.fail(`the nodes can't be started: ${error.message}`));
    child.on('exit', (code, signal) => {
      if (signal !== null && child.pid !== undefined) this.#cleanUpAfter(child.pid);
      this.caller.fail(
        this.#closed === undefined
          ? `the process that supervises the nodes has exited (${signal ?? code}) ${errors}`.trim()
          : 'close() was called; start a new server or cluster',
      );
    });
  }

  /** Resolves when all nodes are ready. Leaves nothing behind if it rejects. */
  async start(size: number | null, args: readonly string[]): Promise<Layout> {
    try {
      const layout = await this.caller.call('prepare', size, args);
      this.#directory = layout.directory;
      this.#httpPorts = [layout.front, ...layout.nodes].map(({ httpPort }) => httpPort);
      await this.caller.call('restore');
      return layout;
    } catch (error) {
      await this.close();
      throw error;
    }
  }

  close(): Promise<void> {
    // The call is rejected when the supervisor has exited.
    return (this.#closed ??= this.caller.call('close').catch(() => {}));
  }

  /** Does the work of a supervisor that was killed. Its nodes are in its process group. */
  #cleanUpAfter(pid: number): void {
    try {
      process.kill(-pid, 'SIGKILL');
    } catch {
      // No node was running.
    }
    if (this.#directory !== undefined)
      rmSync(this.#directory, { recursive: true, force: true, maxRetries: 3 });
  }
}
