/**
 * Blocking commands, such as BLPOP. Such a command is submitted once all earlier requests have their replies,
 * and no later request is parsed until it has its own. `engine/blocked-clients.ts` holds the queues of
 * blocked clients, and `locks/lock-waits.ts` those that wait for a lock.
 */
import type { DataCommand, Watch } from '../../store/command.ts';
import { queuedLock } from '../../store/commands/lock-arguments.ts';
import type { Wait } from '../../store/context.ts';
import { type Ending, type Waiter, waiterBytes } from '../engine/blocked-clients.ts';
import type { Request, Waits } from '../engine/request.ts';
import { busy } from '../errors.ts';
import { lockWaiterBytes } from '../locks/lock-waiter.ts';
import { routeInShard, servesOnFollower } from '../routing/router.ts';
import type { PipelinedConnection } from './pipeline.ts';
import { remoteWaitRoute } from './slots.ts';

const WHAT = 'a blocked command';
/**
 * A command that has been delayed for this long, by a locked slot or an election, counts as blocked: it is
 * dropped if its client has gone. Until then, a client that has half-closed gets the available data.
 */
const DELAYED_MS = 1000;

export class KeyWait {
  readonly #connection: PipelinedConnection;
  /**
   * `held`: the command is not submitted yet. `away`: the command is submitted, and may be blocked by now.
   */
  #state: 'none' | 'held' | 'away' = 'none';
  /** The pending request, while it is blocked on a key. */
  waiter: Pick<Waiter, 'end' | 'bytes'> | null = null;
  /** How to end the wait, if it was cancelled before it started. */
  #ending: Ending | null = null;

  constructor(connection: PipelinedConnection) {
    this.#connection = connection;
  }

  /** Whether a blocking command is in progress. */
  get possible(): boolean {
    return this.#state !== 'none';
  }

  /** Whether that command is submitted, so that everything before it has run. */
  get begun(): boolean {
    return this.#state === 'away';
  }

  run(command: DataCommand, args: readonly string[]): void {
    const { pipeline, backPressure, database } = this.#connection;
    const isLock = command.group === 'lock';
    // Checked in advance, because a lease that has joined the queue stays there after an error.
    const error = isLock ? this.#connection.stateRejection(lockWaiterBytes(args), WHAT) : null;
    if (error !== null) return pipeline.respondWithError(error);
    this.#state = 'held';
    pipeline.whenIdle(() => {
      const { port } = this.#connection;
      const delayedAt = port.monotonic() + DELAYED_MS;
      const waits: Waits = {
        again: false,
        inEntry: command.write && !isLock ? [] : undefined,
        mayLinger: isLock,
        starts: () => port.monotonic() < delayedAt || !this.#endIfClosing(),
        nothingYet: (wait, seen) => {
          if (wait === null || this.#endIfClosing()) return;
          if (isLock) this.#waitForLock(command, args, seen);
          else this.#wait(command, wait, seen);
        },
      };
      this.#state = 'away';
      const submitted = isLock ? queuedLock(args) : args;
      pipeline.add(
        { kind: 'command', client: this.#connection, database, command, args: submitted, once: null, waits },
        command.write,
      );
      backPressure.hold();
    });
  }

  /** Completes the request without a reply if its client can't wait. Returns whether it did. */
  #endIfClosing(): boolean {
    const client = this.#connection;
    if (client.inputEnded) client.destroy();
    if (!client.closed && !client.closing && !client.inputEnded) return false;
    client.lost();
    client.settled(1);
    return true;
  }

  #waitForLock(command: DataCommand, args: readonly string[], [seen]: readonly Watch[]): void {
    const client = this.#connection;
    const { database, port } = client;
    this.waiter = port.lockWaits.add({ client, database, command, args, version: seen?.version ?? 0 });
    client.countMemory();
    if (this.#ending !== null) this.waiter.end(this.#ending);
  }

  #wait(command: DataCommand, wait: Wait, seen: readonly Watch[]): void {
    const client = this.#connection;
    const { engine, router } = client.port;
    const error = client.stateRejection(waiterBytes(wait), WHAT);
    if (error !== null) return this.#reject(error);
    const submit =
      client.pipeline.route === 'read'
        ? null
        : (request: Request): void => router.submit(routeInShard(engine, true, client), request);
    const anyLeader = servesOnFollower(command.write, client);
    this.waiter = engine.blocked.add({
      client,
      database: client.database,
      command,
      wait,
      submit,
      seen,
      anyLeader,
      ended: () => engine.activity.counts(command),
      elsewhere: (key) => remoteWaitRoute(client, key),
    });
    client.countMemory();
    if (this.waiter === null) this.#reject(busy(engine.blocked.bytes));
    else if (this.#ending !== null) this.waiter.end(this.#ending);
  }

  #reject(error: string): void {
    this.#connection.reply.error(error);
    this.#connection.settled(1);
  }

  /** Ends the wait, even if it has not started yet. */
  end(ending: Ending): void {
    if (this.waiter !== null) this.waiter.end(ending);
    else if (this.possible) this.#ending ??= ending;
  }

  /** Called when all pending requests have their replies. */
  onReplied(): void {
    this.waiter = null;
    if (this.#state !== 'away') return;
    this.#state = 'none';
    this.#ending = null;
  }
}
