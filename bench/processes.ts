/**
 * Starts the processes of a benchmark, each with its own folder and ports, and cleans them all up on exit.
 */
import type { ChildProcess } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { freePort } from '../test/support/ports.ts';
import { startLogged } from '../test/support/processes.ts';
import { waitFor } from '../test/support/wait.ts';
import { slowLink } from './slow-link.ts';

export const HOST = '127.0.0.1';
export const CLI: string = join(import.meta.dirname, '../dist/cli/main.js');

const START_TIMEOUT_MS = 120_000;

const alive = new Set<ChildProcess>();
const tolerated = new WeakSet<ChildProcess>();
const folders = new Set<string>();

// Also runs on Ctrl-C and on an exception, because a leftover server would distort the next measurement.
process.on('exit', () => {
  for (const child of alive) child.kill('SIGKILL');
  for (const folder of folders) rmSync(folder, { recursive: true, force: true });
});
process.on('SIGINT', () => process.exit(130)).on('SIGTERM', () => process.exit(143));

/**
 * A fresh folder that is removed when the benchmark ends. Under `KVORUM_BENCH_DIR`, else the temporary
 * folder.
 */
export function freshFolder(name: string): string {
  const folder = mkdtempSync(join(process.env['KVORUM_BENCH_DIR'] ?? tmpdir(), `kvorum-bench-${name}-`));
  folders.add(folder);
  return folder;
}

export function removeFolder(folder: string): void {
  rmSync(folder, { recursive: true, force: true });
  folders.delete(folder);
}

/**
 * Starts a program whose output goes to `<folder>/output`. If the program exits unexpectedly, so does the
 * benchmark.
 */
export function start(
  program: string,
  args: readonly string[],
  folder: string,
  environment: Readonly<Record<string, string>> = {},
): ChildProcess {
  mkdirSync(folder, { recursive: true });
  const file = join(folder, 'output');
  const child = startLogged(program, args, file, environment);
  alive.add(child);
  child.once('exit', (code, signal) => {
    alive.delete(child);
    if (child.killed || signal === 'SIGKILL') return;
    console.error(`${program} ${args.join(' ')} exited with ${code ?? signal}:`);
    console.error(existsSync(file) ? readFileSync(file, 'utf8').slice(-4000) : '');
    if (!tolerated.has(child)) process.exit(1);
  });
  return child;
}

/** Cleans up processes and a folder that were created elsewhere, when the benchmark ends. */
export function adopt(children: readonly ChildProcess[], folder: string): void {
  for (const child of children) alive.add(child);
  folders.add(folder);
}

/** Lets the benchmark continue if the process exits. Its output is still printed. */
export function tolerateExit(child: ChildProcess): void {
  tolerated.add(child);
}

/** Sends a signal that does not end the process: unlike `child.kill`, this doesn't mark it as killed. */
export function signal(child: ChildProcess, name: 'SIGSTOP' | 'SIGCONT'): void {
  if (child.pid !== undefined) process.kill(child.pid, name);
}

export async function freePorts(count: number): Promise<number[]> {
  const first = await freePort(count);
  return Array.from({ length: count }, (_, at) => first + at);
}

/** Repeats `attempt` until it returns a value other than `null`. A rejection counts as "not yet". */
export function until<Value>(what: string, attempt: () => Promise<Value | null>): Promise<Value> {
  let reason: unknown;
  const tolerant = () =>
    attempt().then(
      (value) => (value === null ? null : { value }),
      (error: unknown) => void (reason = error),
    );
  return waitFor(what, tolerant, START_TIMEOUT_MS).then(
    ({ value }) => value,
    (error: Error) => Promise.reject(new Error(error.message, { cause: reason })),
  );
}

/** A kvorum node that runs as a separate process. */
export interface KvorumNode {
  readonly id: string;
  readonly port: number;
  readonly url: string;
  readonly directory: string;
  /** Open only with {@link Launch.hasSentinel}. */
  readonly sentinelPort: number;
  process: ChildProcess;
  /** Restarts the node on the same data, after its process has exited. `program` selects another build. */
  restart(program?: string): void;
}

/** Added delay of disks and links, in ms. */
export interface Slowness {
  readonly syncMs: number;
  readonly roundTripMs: number;
}

export interface Launch extends Partial<Slowness> {
  /** Entry script of the kvorum CLI. Default: the built one. */
  readonly program?: string;
  /** A different entry script for the first start only. */
  readonly first?: string | undefined;
  /** The first node bootstraps the cluster alone, which needs no election timeout, and the others join it. */
  readonly joining?: boolean;
  readonly hasSentinel?: boolean;
  readonly nodeFlags?: readonly string[];
  readonly flags?: readonly string[];
}

/** Starts `count` nodes of one cluster, with fresh data directories under `folder`. */
export async function startKvorum(
  count: number,
  folder: string,
  {
    syncMs = 0,
    roundTripMs = 0,
    program = CLI,
    first = program,
    joining = false,
    hasSentinel = false,
    nodeFlags = [],
    flags = [],
  }: Launch = {},
): Promise<KvorumNode[]> {
  if (!existsSync(program)) throw new Error(`${program} is missing; run npm run build first`);
  const ports = await freePorts(count * 4);
  const nodes = Array.from({ length: count }, (_, at) => ({
    id: `n${at + 1}`,
    port: ports[at] ?? 0,
    url: `http://${HOST}:${ports[count + at] ?? 0}`,
    /** Port of the delaying proxy through which the other nodes reach this one. */
    door: ports[2 * count + at] ?? 0,
    sentinelPort: ports[3 * count + at] ?? 0,
  }));
  if (roundTripMs > 0)
    await Promise.all(
      nodes.map(({ url, door: proxyPort }) =>
        slowLink(proxyPort, Number(new URL(url).port), roundTripMs / 2),
      ),
    );
  const peers = nodes
    .map(({ id, url, door: proxyPort }) => `${id}=${roundTripMs > 0 ? `http://${HOST}:${proxyPort}` : url}`)
    .join(',');
  const environment: Record<string, string> =
    syncMs === 0
      ? {}
      : {
          NODE_OPTIONS: `--import=${import.meta.dirname}/slow-sync.ts`,
          KVORUM_BENCH_SYNC_MS: String(syncMs),
        };
  return nodes.map((node, at) => {
    const joins = at === 0 ? [] : ['--join', nodes[0]?.url ?? ''];
    const home = join(folder, node.id);
    const directory = join(home, 'data');
    const args = [
      '--id',
      node.id,
      '--port',
      String(node.port),
      ...(joining ? joins : ['--peers', peers]),
      '--data-dir',
      directory,
      '--http-port',
      new URL(node.url).port,
      ...(hasSentinel ? ['--sentinel-port', String(node.sentinelPort)] : []),
    ];
    const launch = (main: string): ChildProcess =>
      start(
        process.execPath,
        [...nodeFlags, main, 'serve', ...args, ...flags, '--log-level', 'warn'],
        home,
        environment,
      );
    return {
      ...node,
      directory,
      process: launch(first),
      restart(main = program): void {
        this.process = launch(main);
      },
    };
  });
}
