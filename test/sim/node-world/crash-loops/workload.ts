/**
 * The clients of the crash loop simulator. Each write increments its own key, so the final state shows how
 * many times it ran. Some writes crash every node that has too little memory.
 */
import { writeOutcome } from '../../../../src/server/testing/requests.ts';
import { type Client, NODE_CLIENT, type Request } from '../../../../src/server/engine/request.ts';
import type { Stuck } from '../../../../src/server/reports/status.ts';
import type { Once } from '../../../../src/store/replicated/exactly-once.ts';
import { SKIPPED } from '../../../../src/store/skipping.ts';
import { Recorder, type Reply } from '../../../../src/store/testing/harness.ts';
import { check } from '../../failure.ts';
import type { Machine } from '../machine.ts';
import type { CrashingNode } from './crashing-node.ts';
import type { CrashWorld } from './world.ts';

const NOT_RUN = 'NOTRUN';

interface Write {
  readonly key: string;
  /** The memory that a node needs to survive the write. */
  readonly needs: number;
  /** Each node is killed this many times while it runs the write, as if by an external cause. */
  readonly kills: number;
  readonly crashed: Map<CrashingNode, number>;
  /** Some node has run it, so it is committed. */
  hasRun: boolean;
  isAcknowledged: boolean;
  skip: 'none' | 'unknown' | 'committed';
}

export class Workload {
  /** How many more writes may crash nodes. */
  badWrites = 0;
  readonly #world: CrashWorld;
  readonly #writes = new Map<string, Write>();
  /** Pending requests, each with the process that received it. */
  readonly #open = new Set<{ readonly machine: Machine; readonly life: number }>();
  #session: number | null = null;
  #sequence = 1;
  /** The session's current write, which is retried until it gets a reply. */
  #sessionWrite: Write | null = null;

  constructor(world: CrashWorld) {
    this.#world = world;
  }

  get hasSession(): boolean {
    return this.#session !== null;
  }

  /**
   * Whether the session's write and every request to a process that is still running have received their
   * replies.
   */
  get isIdle(): boolean {
    return this.#sessionWrite === null && [...this.#open].every(({ machine, life }) => machine.life !== life);
  }

  openSession(machine: Machine): void {
    this.#submit(machine, ['KVORUM.SESSION', 'OPEN'], null, (reply) => {
      if (typeof reply === 'number') this.#session ??= reply;
    });
  }

  /** Sends a read and a few writes that share an entry. */
  send(machine: Machine): void {
    const { random } = this.#world;
    const badRate = random.chance(0.5) ? 0.5 : 0;
    this.#submit(machine, ['GET', 'k0'], null, () => {});
    for (let left = random.below(4); left > 0; left--) {
      const write = this.#newWrite(badRate);
      this.#submit(machine, ['INCR', write.key], null, (reply) => (write.isAcknowledged = reply === 1));
    }
    this.#sessionWrite ??= this.#newWrite(badRate);
    this.retrySession(machine);
  }

  retrySession(machine: Machine): void {
    const [write, session, sequence] = [this.#sessionWrite, this.#session, this.#sequence];
    if (write === null || session === null) return;
    this.#submit(machine, ['INCR', write.key], { kind: 'session', session, sequence }, (reply) => {
      const error = reply instanceof Error ? reply.message : null;
      if (error === NOT_RUN || error?.startsWith('UNKNOWN') === true || sequence !== this.#sequence) return;
      if (reply !== 1 && error !== SKIPPED)
        this.#world.fail('EO', `the session got ${error ?? 'a second run'}`);
      if (error === SKIPPED) this.#world.reach('skipped session write is retried');
      write.isAcknowledged = reply === 1;
      this.#sessionWrite = null;
      this.#sequence += 1;
    });
  }

  /** Called when a node runs a write. Returns whether the node crashes. */
  crashes(key: string, node: CrashingNode): boolean {
    const write = this.#write(key);
    const crashed = write.crashed.get(node) ?? 0;
    write.hasRun = true;
    if (write.needs <= node.memory && crashed >= write.kills) {
      if (write.needs > 0) this.#world.survived(node);
      return false;
    }
    write.crashed.set(node, crashed + 1);
    return true;
  }

  /** Whether no attempt can succeed on this node. */
  alwaysCrashes(key: string, node: CrashingNode): boolean {
    return this.#write(key).needs > node.memory;
  }

  checkCulprit({ entry, request }: Stuck, node: CrashingNode): void {
    if (request?.command !== 'INCR' || !this.#writes.get(request.key ?? '')?.crashed.has(node))
      this.#world.fail('DC', `${node.machine.id} blames ${JSON.stringify(request)} in entry ${entry}`);
  }

  skipped(key: string, outcome: 'unknown' | 'committed'): void {
    const write = this.#write(key);
    if (write.skip !== 'committed') write.skip = outcome;
  }

  /** Every committed write has run exactly once, except those that the operator has skipped. */
  checkState(machine: Machine): void {
    for (const { key, hasRun, isAcknowledged, skip } of this.#writes.values()) {
      const value = machine.query('GET', key);
      const found = (): string => `${key} is ${JSON.stringify(value)}; skip: ${skip}`;
      if (skip === 'committed') check(value === null, 'SM', found);
      else if (skip === 'unknown') check(value === null || value === '1', 'EO', found);
      else check(value === (hasRun || isAcknowledged ? '1' : null), 'DU', found);
    }
  }

  #write(key: string): Write {
    return this.#writes.get(key) as Write;
  }

  #newWrite(badRate: number): Write {
    const { random } = this.#world;
    const isBad = this.badWrites > 0 && random.chance(badRate);
    if (isBad) this.badWrites -= 1;
    const isKilled = isBad && random.chance(0.15);
    const write: Write = {
      key: `k${this.#writes.size}`,
      needs: isBad && !isKilled ? random.pick([2, 2, 3, Infinity]) : 0,
      kills: isKilled ? 3 : 0,
      crashed: new Map(),
      hasRun: false,
      isAcknowledged: false,
      skip: 'none',
    };
    this.#writes.set(write.key, write);
    return write;
  }

  #submit(
    machine: Machine,
    args: readonly string[],
    once: Once | null,
    replied: (reply: Reply) => void,
  ): void {
    const { driver, life } = machine;
    if (driver === null) return;
    const open = { machine, life };
    const reply = new Recorder();
    const client: Client = {
      ...NODE_CLIENT,
      reply,
      complete: (completed, outcome) => {
        if (outcome.kind === 'notRun') {
          if (driver.isStuck) this.#world.reach('request rejected by a stuck node');
          reply.error(NOT_RUN);
        }
        writeOutcome(completed, outcome);
        this.#open.delete(open);
        replied(reply.replies[0] ?? null);
      },
    };
    const request: Request = { kind: 'command', client, once, ...machine.program.callOf(args) };
    this.#open.add(open);
    driver.submit(request.command.write ? 'log' : 'read', request);
    this.#world.disturb();
  }
}
