/**
 * A client's connection to one process of a machine. It implements only the parts of the client port that the
 * simulated clients need.
 */
import { GONE, LEADER_LOST, type Waiter } from '../../../src/server/engine/blocked-clients.ts';
import type { Client, CommandRequest, Request, Waits } from '../../../src/server/engine/request.ts';
import { busy, clusterDown, redirection } from '../../../src/server/errors.ts';
import type { DataCommand, Watch } from '../../../src/store/command.ts';
import type { Wait } from '../../../src/store/context.ts';
import type { Once } from '../../../src/store/replicated/exactly-once.ts';
import { Recorder, type Reply } from '../../../src/store/testing/harness.ts';
import type { Machine } from './machine.ts';

/** Receives the events of a session. */
export interface SessionListener {
  readonly settled: (replies: readonly Reply[]) => void;
  readonly repeated: () => void;
}

/** A command as an argument list. */
export type Words = readonly string[];

export class Session implements Client {
  readonly machine: Machine;
  readonly reply: Recorder = new Recorder();
  watches: readonly Watch[] = [];
  readonly #listener: SessionListener;
  #waiter: Waiter | null = null;
  #lockWaiter: Pick<Waiter, 'end'> | null = null;
  #closed = false;

  constructor(machine: Machine, listener: SessionListener) {
    this.machine = machine;
    this.#listener = listener;
  }

  /** The keys that the single pending request is blocked on. Empty if it is not blocked. */
  get awaited(): readonly string[] {
    return this.#waiter?.keys ?? [];
  }

  settled(count: number): void {
    this.#waiter = null;
    this.#listener.settled(this.reply.replies.splice(0, count));
  }

  watched(watches: readonly Watch[]): void {
    this.watches = watches;
  }

  repeated(): void {
    this.#listener.repeated();
  }

  /** Replies with a redirect or CLUSTERDOWN, as a connection on a follower does. */
  refused(_request: Request): void {
    const { driver, id } = this.machine;
    this.reply.error(redirection(0, driver?.leaderAddress() ?? null, id) ?? clusterDown());
  }

  command(args: Words, once: Once | null = null): CommandRequest {
    return { kind: 'command', client: this, ...this.machine.program.callOf(args), once };
  }

  transaction(calls: readonly Words[], watches: readonly Watch[], once: Once | null): Request {
    const { program } = this.machine;
    return {
      kind: 'transaction',
      client: this,
      calls: calls.map((args) => program.callOf(args)),
      watches,
      once,
    };
  }

  /**
   * Returns a request that blocks its client while there is nothing to pop. No other request may be pending
   * on the connection.
   */
  mayWait(args: Words): CommandRequest {
    const waits: Waits = {
      again: false,
      starts: () => true,
      nothingYet: (wait, seen) => {
        if (wait !== null) this.#wait(request.command, wait, seen);
      },
    };
    const request: CommandRequest = { ...this.command(args), waits };
    return request;
  }

  /** Like {@link mayWait}, for KVORUM.LOCK with WAIT. */
  mayWaitForLock(args: Words): CommandRequest {
    const { program, lockWaits } = this.machine;
    const request = this.command(program.queuedLock(args));
    const nothingYet: Waits['nothingYet'] = (wait, [seen]) => {
      if (wait === null || this.#closed) return;
      const queued = {
        client: this,
        database: 0,
        command: request.command,
        args,
        version: seen?.version ?? 0,
      };
      this.#lockWaiter = lockWaits?.add(queued) ?? null;
    };
    return { ...request, waits: { again: false, mayLinger: true, starts: () => true, nothingYet } };
  }

  /** Closes the connection. Later replies are dropped. */
  close(): void {
    this.#closed = true;
    this.#waiter?.end(GONE);
    this.#lockWaiter?.end(GONE);
  }

  #wait(command: DataCommand, wait: Wait, seen: readonly Watch[]): void {
    const { driver } = this.machine;
    if (this.#closed || driver === null) {
      this.reply.error(LEADER_LOST.text);
      this.settled(1);
      return;
    }
    const submit = command.write ? (request: Request): void => driver.submit('log', request) : null;
    this.#waiter = driver.blocked.add({ client: this, command, wait, submit, seen });
    if (this.#waiter !== null) return;
    this.reply.error(busy(driver.blocked.bytes));
    this.settled(1);
  }
}
