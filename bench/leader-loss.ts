/** What the benchmarks of a failover share: the ways to lose a leader, and waiting for a healthy cluster. */
import type { ChildProcess } from 'node:child_process';
import { stopProcess } from '../test/support/processes.ts';
import { type KvorumNode, signal, until } from './processes.ts';

/**
 * `kill`: kill -9, which closes the sockets, so that the others notice at once. `freeze`: SIGSTOP, which
 * leaves them open, so that only a timeout detects it.
 */
const FAILURE_MODES = ['kill', 'freeze'] as const;
export type FailureMode = (typeof FAILURE_MODES)[number];

export interface Restartable {
  readonly process: ChildProcess;
  restart(): void;
}

/** Parses the value of `--how`. */
export function failureModesIn(text: string): FailureMode[] {
  return text.split(',').map((word) => {
    const how = FAILURE_MODES.find((known) => known === word);
    if (how === undefined) throw new Error(`--how: "${word}" is not known; use ${FAILURE_MODES.join()}`);
    return how;
  });
}

export async function fail(how: FailureMode, { process }: Restartable): Promise<void> {
  if (how === 'kill') await stopProcess(process);
  else signal(process, 'SIGSTOP');
}

export function bringBack(how: FailureMode, server: Restartable): void {
  if (how === 'kill') server.restart();
  else signal(server.process, 'SIGCONT');
}

/** The fields of `/v1/status` that are needed here. */
interface Status {
  readonly role: string;
  readonly leader: string | null;
  readonly commitIndex: number;
  readonly appliedIndex: number;
}

async function statusOf(node: KvorumNode): Promise<Status> {
  const reply = await fetch(`${node.url}/v1/status`, { signal: AbortSignal.timeout(1000) });
  if (!reply.ok) throw new Error(`${node.id} is starting`);
  return (await reply.json()) as Status;
}

/**
 * Waits until all nodes are up with one leader and have applied everything that is committed. Returns the
 * leader.
 */
export async function settled(nodes: readonly KvorumNode[]): Promise<KvorumNode> {
  const target = await until('a leader', async () => {
    const all = await Promise.all(nodes.map(statusOf));
    const commit = Math.max(...all.map(({ commitIndex }) => commitIndex));
    return all.some(({ role }) => role === 'leader') ? commit : null;
  });
  return until('all nodes caught up', async () => {
    const all = await Promise.all(nodes.map(statusOf));
    const leader = nodes[all.findIndex(({ role }) => role === 'leader')];
    if (leader === undefined) return null;
    return all.every((node) => node.leader === leader.id && node.appliedIndex >= target) ? leader : null;
  });
}
