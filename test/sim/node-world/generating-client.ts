/**
 * A client that sends arbitrary commands; see `commands.ts`. Some of its writes are idempotent, so that the
 * nodes store their replies.
 */
import type { Once } from '../../../src/store/replicated/exactly-once.ts';
import { type RequestOutcome, Caller, type CallerOptions, type ClientRequest } from './caller.ts';
import { type GeneratedRequest, type CommandOptions, Commands } from './commands.ts';
import { scenarioOf } from './coverage.ts';
import type { NodeWorld } from './world.ts';

/**
 * Fraction of writes that are idempotent. Their replies are stored on all nodes and compared. It is higher
 * for transactions, because the replies of their reads are stored as well.
 */
const IDEMPOTENT_RATE = { command: 0.3, transaction: 0.8 };

export interface GeneratingOptions extends CallerOptions, Omit<CommandOptions, 'seed' | 'heldBytes'> {
  /** Timeout in ms after which a client abandons its connection. */
  readonly timeoutMs: number;
}

export class GeneratingClient extends Caller {
  readonly #timeoutMs: number;
  readonly #commands: Commands;

  constructor(world: NodeWorld, name: string, options: GeneratingOptions) {
    super(world, name, options);
    this.#timeoutMs = options.timeoutMs;
    const seed = this.random.seed();
    this.#commands = new Commands({ ...options, seed, heldBytes: () => world.leader()?.store?.bytes ?? 0 });
  }

  protected override next(): ClientRequest | null {
    const { world } = this;
    if (!world.clientsActive) return null;
    const request = this.#commands.next();
    const calls = request.kind === 'command' ? [request.call] : request.calls;
    const writes = calls.some(({ command }) => command.write);
    const once: Once | null =
      writes && this.random.chance(IDEMPOTENT_RATE[request.kind])
        ? { kind: 'key', key: `g${world.oracle.token()}`, fingerprint: 'the same' }
        : null;
    const database = this.random.chance(0.25) ? 1 : 0;
    const selects = this.random.chance(0.25);
    return {
      lane: writes ? 'log' : 'read',
      make: (session) => {
        if (request.kind === 'transaction') {
          const lines = request.calls.flatMap(({ args }, at) =>
            at === 1 && selects ? [['kvorum.selected', '2'], args] : [args],
          );
          return { ...session.transaction(lines, [], once), database };
        }
        const { args } = request.call;
        return request.waits ? session.mayWait(args) : { ...session.command(args, once), database };
      },
      timeoutMs: this.#timeoutMs,
      onOutcome: (reply) => this.#onReply(request, reply),
    };
  }

  #onReply(request: GeneratedRequest, reply: RequestOutcome): void {
    if (reply.kind !== 'reply') return;
    const { coverage } = this.world;
    coverage.count('generated commands completed');
    if (reply.reply instanceof Error) {
      coverage.count('generated commands completed with an error');
      return;
    }
    if (request.kind === 'transaction') coverage.count('generated transactions done');
    for (const { command } of request.kind === 'command' ? [request.call] : request.calls) {
      const scenario = scenarioOf(command.group);
      if (command.write && scenario !== null) coverage.count(scenario);
    }
  }
}
