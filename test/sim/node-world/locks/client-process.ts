/** The process of a simulated lock client. It can be paused, killed and cut off from the cluster. */
import type { Environment } from '../../../soak/locks/contender.ts';
import type { LockEvent } from '../../../soak/locks/history.ts';
import { type Connection, type Outcome, outcomeOfError } from '../../../soak/locks/protocol.ts';
import { Random } from '../../random.ts';
import type { Process } from '../../schedule.ts';
import type { Machine } from '../machine.ts';
import { Session } from '../session.ts';
import type { NodeWorld } from '../world.ts';

/** What all clients of a run share. */
export interface Stage {
  readonly world: NodeWorld;
  readonly history: LockEvent[];
  readonly promised: (lease: number, until: number) => void;
  /** Fraction of the clients' messages that take up to {@link SLOW_MS}. */
  slowRate: number;
}

const SLOW_MS = 1500;
/** Timers that are due when a pause ends run in the order in which they were set, and take no time. */
const RESUME_MS = 0.001;
const READS: ReadonlySet<string> = new Set(['GET', 'KVORUM.LOCKINFO']);

export class ClientProcess implements Process {
  readonly name: string;
  readonly environment: Environment;
  life = 0;
  pausedUntil = 0;
  /** Messages in both directions are held back until this time. */
  cutUntil = 0;
  readonly #stage: Stage;
  readonly #random: Random;
  readonly #connections = new Set<Connection>();

  constructor(stage: Stage, name: string) {
    const { world, history, promised } = stage;
    this.name = name;
    this.#stage = stage;
    this.#random = Random.of(world.options.seed, name);
    this.environment = {
      now: () => world.now,
      after: (ms, callback) => this.#after(ms, callback),
      random: () => this.#random.next(),
      connect: () => this.#connect(),
      record: (event) => {
        history.push(event);
        if (world.options.watch !== null) world.note(null, JSON.stringify(event));
      },
      isActive: () => world.clientsActive,
      hasFaults: () => !world.faultsStopped,
      promised,
    };
  }

  pause(ms: number): void {
    const at = this.#stage.world.now;
    this.pausedUntil = Math.max(this.pausedUntil, at + ms);
    this.environment.record({ type: 'paused', at, until: this.pausedUntil + RESUME_MS, client: this.name });
  }

  kill(): void {
    this.life += 1;
    this.pause(Infinity);
    for (const connection of this.#connections) connection.close();
  }

  #after(ms: number, callback: () => void): () => void {
    const { world } = this.#stage;
    let isPending = true;
    if (ms < Infinity && this.life === 0)
      world.schedule.after(Math.max(0, ms), this, () => {
        if (!isPending) return;
        world.disturb();
        callback();
      });
    return () => {
      isPending = false;
    };
  }

  #latency(): number {
    const random = this.#random;
    const ms = random.chance(this.#stage.slowRate) ? random.spread(10, SLOW_MS) : random.between(0.05, 1);
    return Math.max(0, this.cutUntil - this.#stage.world.now) + ms;
  }

  /** Each request has its own session. One that has timed out can still arrive. */
  #connect(): Connection {
    const { world } = this.#stage;
    let target = world.leader() ?? this.#random.pick(world.machines);
    let hangUp = (): void => {};
    let abandon = (): void => {};
    const send: Connection['send'] = (commands, timeoutMs) => {
      const { promise, resolve } = Promise.withResolvers<Outcome>();
      let isOpen = true;
      const finish = (outcome: Outcome, next?: Machine): void => {
        if (!isOpen) return;
        isOpen = false;
        cancelTimeout();
        if (outcome.kind === 'unknown') hangUp();
        if (outcome.kind === 'unknown' || outcome.kind === 'refused')
          target = next ?? this.#random.pick(world.machines);
        resolve(outcome);
      };
      const cancelTimeout = this.#after(timeoutMs, () => finish({ kind: 'unknown' }));
      abandon = () => finish({ kind: 'unknown' });
      hangUp = this.#request(target, commands, (outcome, next) => {
        this.#after(this.#latency(), () => finish(outcome, next));
      });
      return promise;
    };
    const connection: Connection = {
      send,
      close: () => {
        if (this.life === 0) abandon();
        else hangUp();
        this.#connections.delete(connection);
      },
    };
    this.#connections.add(connection);
    return connection;
  }

  /** Returns a function that closes the request's connection. */
  #request(
    machine: Machine,
    commands: readonly (readonly string[])[],
    respond: (outcome: Outcome, next?: Machine) => void,
  ): () => void {
    const { world } = this.#stage;
    const session = new Session(machine, {
      settled: ([reply = null]) => {
        forget();
        if (!(reply instanceof Error)) return respond({ kind: 'reply', reply });
        const [, leader] = /^MOVED \d+ (\w+):/.exec(reply.message) ?? [];
        respond(
          outcomeOfError(reply.message),
          world.machines.find(({ id }) => id === leader),
        );
      },
      repeated: () => {},
    });
    const forget = world.onDeath(machine, () => respond({ kind: 'unknown' }));
    const arrivesAt = world.now + this.#latency();
    world.schedule.after(arrivesAt - world.now, machine, () => {
      const [args = []] = commands;
      if (machine.driver === null) {
        forget();
        respond({ kind: 'refused' });
      } else if (commands.length > 1) machine.driver.submit('log', session.transaction(commands, [], null));
      else if (args.includes('WAIT')) machine.driver.submit('log', session.mayWaitForLock(args));
      else machine.driver.submit(READS.has(args[0] ?? '') ? 'read' : 'log', session.command(args));
    });
    return () =>
      world.schedule.after(Math.max(0, arrivesAt - world.now) + this.#latency(), machine, () =>
        session.close(),
      );
  }
}
