/**
 * Finds and signals the processes of a job: the command's session, every process with the job's id in its
 * environment, and their descendants. Without /proc, only the command's process group is known.
 */
import { readFile } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { STOP_SIGNALS } from '../signals.ts';
import { HAS_PROC, liveProcesses, type ProcessStat, statOf } from './proc.ts';

/** The ids of all jobs that a process belongs to; jobs can be nested. */
export const JOB_VARIABLE = '_KVORUM_JOB';
export const WATCHDOG_TITLE = 'job-watchdog';
export const PROCESS_CHECK_MS = 50;
/** Reading the environment of a process blocks while that process waits for a hung file system. */
const ENVIRONMENT_READ_MS_MAX = 500;

export class JobProcesses {
  /** The id of the command, its process group and its session. */
  leader: number | undefined;
  readonly #id: string;
  readonly #notBefore = statOf(process.pid)?.startedAt ?? 0;
  /** Start times by process id, because ids are reused. A member stays one when its parent exits. */
  readonly #members = new Map<number, number>();
  readonly #beingRead = new Map<number, Promise<void>>();

  constructor(id: string) {
    this.#id = id;
  }

  /** Returns false if no process was signalled. */
  signalGroup(signal: NodeJS.Signals | 0): boolean {
    return this.leader !== undefined && send(-this.leader, signal) === null;
  }

  async signalAll(signal: NodeJS.Signals): Promise<void> {
    const members = await this.#search();
    // The runner of a nested job forwards these, and many programs skip their cleanup at a second one.
    const isNested = STOP_SIGNALS.includes(signal) ? nestedJobsIn(members) : () => false;
    this.signalGroup(signal);
    for (const member of members)
      if (member.group !== this.leader && !isNested(member)) send(member.pid, signal);
  }

  async isRunning(): Promise<boolean> {
    return HAS_PROC ? (await this.#search()).length > 0 : this.signalGroup(0);
  }

  /** Resolves when all processes have exited, including those that this user may not kill. */
  async kill(onUnkillable: (pid: number) => void): Promise<void> {
    // Stops the work at once, while children can still be found by their parents.
    this.signalGroup('SIGSTOP');
    let members = this.#list();
    this.signalGroup('SIGKILL');
    const reported = new Set<number>();
    const killOne = (pid: number): void => {
      if (send(pid, 'SIGKILL') !== 'EPERM' || reported.has(pid)) return;
      reported.add(pid);
      onUnkillable(pid);
    };
    if (!HAS_PROC && this.leader !== undefined && send(-this.leader, 0) === 'EPERM') killOne(this.leader);
    let round = 0;
    do {
      for (const { pid } of members) killOne(pid);
      await sleep(Math.min(round++, PROCESS_CHECK_MS));
      members = await this.#search();
    } while (members.length > 0);
  }

  /** Like `#list`, but first looks for the job's id in the environments of other processes. */
  async #search(): Promise<ProcessStat[]> {
    const reads = liveProcesses()
      .filter((each) => each.startedAt >= this.#notBefore && !this.#isMember(each))
      .map((each) => this.#beingRead.get(each.pid) ?? this.#readEnvironment(each));
    await Promise.race([Promise.all(reads), sleep(ENVIRONMENT_READ_MS_MAX, null, { ref: false })]);
    return this.#list();
  }

  #readEnvironment({ pid, startedAt }: ProcessStat): Promise<void> {
    const read = readFile(`/proc/${pid}/environ`, 'latin1')
      .catch(() => '')
      .then((environment) => {
        this.#beingRead.delete(pid);
        if (environment.includes(this.#id)) this.#members.set(pid, startedAt);
      });
    this.#beingRead.set(pid, read);
    return read;
  }

  #list(): ProcessStat[] {
    const all = liveProcesses();
    const members = withDescendants(all, (each) => this.#isMember(each));
    for (const { pid, startedAt } of members) this.#members.set(pid, startedAt);
    return members;
  }

  #isMember({ pid, session, startedAt }: ProcessStat): boolean {
    return session === this.leader || this.#members.get(pid) === startedAt;
  }
}

function withDescendants(all: readonly ProcessStat[], isRoot: (each: ProcessStat) => boolean): ProcessStat[] {
  const children = Map.groupBy(all, ({ parent }) => parent);
  const found = new Set(all.filter(isRoot));
  for (const { pid } of found) for (const child of children.get(pid) ?? []) found.add(child);
  return [...found];
}

/** Returns a test for the processes in the sessions of other watchdogs and of their descendants. */
function nestedJobsIn(members: readonly ProcessStat[]): (each: ProcessStat) => boolean {
  const nested = withDescendants(members, ({ name }) => name === WATCHDOG_TITLE);
  const sessions = new Set(nested.map(({ session }) => session));
  return ({ session }) => sessions.has(session);
}

/** Returns the error code, or `null` on success. */
function send(pid: number, signal: NodeJS.Signals | 0): string | null {
  try {
    process.kill(pid, signal);
    return null;
  } catch (error) {
    return String((error as NodeJS.ErrnoException).code);
  }
}
