/** Sends the requests of the transaction workload (`test/soak/transactions`) to simulated nodes. */
import type { Client } from '../../../src/server/engine/request.ts';
import type { Call, Watch } from '../../../src/store/command.ts';
import { callOfCondition, elseCommand, versionsCommand } from '../../../src/store/commands/conditions.ts';
import type { Once } from '../../../src/store/replicated/exactly-once.ts';
import { callOf } from '../../../src/store/table.ts';
import type { Args, Condition, Connection, Outcome, Request } from '../../soak/transactions/environment.ts';
import { call, callAt, command, type Outcome as Raw, type RequestFactory, transaction } from './caller.ts';
import type { SimNode } from './node.ts';
import type { World } from './world.ts';
import { Footprint, footprintOf } from '../../../src/store/slots/footprint.ts';

export class SimConnection implements Connection {
  readonly #world: World;

  constructor(world: World) {
    this.#world = world;
  }

  async send(requests: readonly Request[], watches: readonly Watch[] = []): Promise<Outcome[]> {
    const world = this.#world;
    const node = world.anyNode();
    const asks = requests.map((request) => factoryOf(request, watches));
    const isDirect = asks.length === 1 && hasOneSlot(asks[0]!, node) && world.random.chance(0.6);
    const text = JSON.stringify(requests);
    world.note(`${node.url} receives ${text}`);
    // A follower serves the reads of a cluster client itself, as after READONLY.
    const outcomes = isDirect
      ? [await call(world, 'redirects', asks[0]!, node)]
      : (await callAt(world, node, 'proxy', asks)).outcomes;
    const results = requests.map((request, at) => this.#outcomeOf(request, outcomes[at]!, watches));
    if (requests.length > 1) world.coverage.pipelined(requests, results);
    world.note(`${text} returns ${JSON.stringify(results)}`);
    return results;
  }

  async watching(
    keys: Args,
    read: Request,
    write: (replies: readonly unknown[]) => Request,
  ): Promise<Outcome> {
    const watched = await call(this.#world, 'proxy', (client) => ({ kind: 'watch', client, keys }));
    if (watched.kind !== 'reply') return { kind: 'rejected' };
    this.#world.check(watched.reply === 'OK', () => `WATCH got the reply ${String(watched.reply)}`);
    const [seen] = await this.send([read]);
    if (seen?.kind !== 'committed') return { kind: 'rejected' };
    return (await this.send([write(seen.replies)], watched.watches))[0]!;
  }

  #outcomeOf(request: Request, outcome: Raw, watches: readonly Watch[]): Outcome {
    if (outcome.kind !== 'reply') return { kind: outcome.kind === 'refused' ? 'rejected' : 'unknown' };
    const { commands, conditions } = request;
    const { reply } = outcome;
    if (reply === null && watches.length > 0) return { kind: 'unmet' };
    const replies = isTransaction(request, watches) && Array.isArray(reply) ? reply : [reply];
    const error = replies.find((each) => each instanceof Error);
    if (error !== undefined) {
      this.#world.fail(`${JSON.stringify(request)} got the unexpected reply ${String(replies)}`);
      return { kind: 'unknown' };
    }
    if (conditions === undefined) return { kind: 'committed', replies };
    // The reply to `kvorum.else` is whether its branch runs.
    if (replies.at(-2)) return { kind: 'unmet' };
    const versions = replies.at(-1) as number[];
    return { kind: 'committed', replies: replies.slice(-2 - commands.length, -2), versions };
  }
}

function hasOneSlot(ask: RequestFactory, node: SimNode): boolean {
  return footprintOf(ask(null as unknown as Client, node), new Footprint()).slot >= 0;
}

function isTransaction({ commands, conditions }: Request, watches: readonly Watch[]): boolean {
  return commands.length > 1 || conditions !== undefined || watches.length > 0;
}

function factoryOf(request: Request, watches: readonly Watch[]): RequestFactory {
  const { commands, conditions, database, identity } = request;
  let once: Once | null = null;
  if (identity !== undefined && 'key' in identity) once = { kind: 'key', ...identity, fingerprint: 'f' };
  else if (identity !== undefined) once = { kind: 'session', ...identity, user: 'default' };
  if (!isTransaction(request, watches)) return command(commands[0]!, database, once);
  const calls = commands.map((args) => callOf(args));
  return transaction(conditions ? conditional(conditions, calls) : calls, watches, database, once);
}

/** Returns the calls that `api/conditional.ts` submits. */
function conditional(conditions: readonly Condition[], calls: readonly Call[]): Call[] {
  const keys = conditions.map(({ key }) => key);
  const versions = { command: versionsCommand, args: [versionsCommand.name, ...keys] };
  const tests = conditions.map(({ key, ...test }) =>
    callOfCondition({
      key,
      of: 'value' in test ? 'value' : 'version',
      comparison: '=',
      operands: Object.values(test).map(String),
    }),
  );
  return [versions, ...tests, ...calls, { command: elseCommand, args: [elseCommand.name] }, versions];
}
