/**
 * Sends the same random commands to a real redis-server and to a real kvorum node, and compares every reply.
 *
 *   npm run test:differential -- --server PATH [--commands N] [--seed FIRST] [--groups a,b] [--protocol 2|3]
 *
 * With `--shards N`, kvorum is a proxy of that many shards: see `sharded.ts`. With `--gateway`, the
 * commands go through `kvorum gateway`.
 *
 * `--server` is the executable of Redis 8.6. Redis 8.8 and Valkey 9.1 are tested only with their groups in
 * `newer.ts`, and Redis 8.8 also with `numbers`.
 *
 * Commands come in sequences of {@link SEQUENCE}. Each sequence has its own seed and starts on an empty
 * server. All groups are mixed, so that different types use the same keys. A difference is reduced to the
 * fewest commands that show it. The run ends with exit code 1 after `--differences` of them (default: 1).
 */
import { parseArgs } from 'node:util';
import { SLOTS } from '../../src/store/slots/slot.ts';
import { Cluster } from '../support/nodes/cluster.ts';
import { GatewayProcess } from '../support/nodes/gateway.ts';
import { Sharded } from '../support/nodes/sharded.ts';
import { ConnectionLostError, elements, RespClient } from '../support/resp-client.ts';
import { areEquivalent, CLOSED } from './compare.ts';
import { crossShard } from './cross-shard.ts';
import { databases } from './databases.ts';
import { commandOf, type Group, SECOND, Source } from './group.ts';
import { comparisonOf, loadGroups } from './groups.ts';
import { group as numbers } from './groups/numbers.ts';
import { differsOnPurpose } from './intended.ts';
import { NEWER } from './newer.ts';
import { RedisServer, serverVersion } from './redis-server.ts';
import { isPredictable, type Prediction, ShardRules } from './sharded.ts';
import { shrink } from './shrink.ts';
import { whileWatched } from './while-watched.ts';

/** Number of commands in one sequence. */
const SEQUENCE = 250;
/**
 * A proxy runs a pipeline differently from single commands, so one sequence in this many is not pipelined.
 */
const UNPIPELINED_EVERY = 4;

type Command = readonly string[];

interface Difference {
  readonly at: number;
  readonly expected: string;
  readonly actual: string;
}

interface ServerPair {
  readonly groups: readonly Group[];
  readonly redis: Side;
  readonly kvorum: Side;
  /** Null if kvorum has one shard. */
  readonly rules: ShardRules | null;
  isPipelined: boolean;
  /** Number of replies that were compared. */
  compared: number;
}

/** The connections to one of the two servers. */
class Side {
  readonly #to: number | string;
  readonly #protocol: 2 | 3;
  readonly #first: RespClient;
  #second: RespClient | null = null;
  #opened = 0;

  static async to(to: number | string, protocol: 2 | 3): Promise<Side> {
    return new Side(to, protocol, await open(to, protocol));
  }

  private constructor(to: number | string, protocol: 2 | 3, first: RespClient) {
    this.#to = to;
    this.#protocol = protocol;
    this.#first = first;
  }

  /** Sends all commands, pipelining consecutive ones on the same connection. Resolves to their replies. */
  async send(commands: readonly Command[], isPipelined = true): Promise<string[]> {
    this.#second?.close();
    this.#second = null;
    const replies: string[] = [];
    while (replies.length < commands.length) {
      const from = replies.length;
      const second = isSecond(commands[from]);
      const end = commands.findIndex(
        (command, at) => at > from && (!isPipelined || isSecond(command) !== second || isLogin(command)),
      );
      const run = commands.slice(from, end === -1 ? undefined : end);
      const requests = run.map((command) => command.slice(second ? 1 : 0));
      replies.push(...(await (second ? this.#sendOnSecond(requests) : this.#first.sendRaw(requests))));
    }
    return replies;
  }

  /** The server may close this connection, which counts as a reply. */
  async #sendOnSecond(requests: readonly Command[]): Promise<string[]> {
    const client = (this.#second ??= await open(this.#to, this.#protocol, this.#nextAddress()));
    const replies = await client.sendRaw(requests).catch((error: unknown) => {
      if (!(error instanceof ConnectionLostError)) throw error;
      return requests.map((_, at) => error.replies[at] ?? CLOSED);
    });
    // The close has already been recorded as a reply, so the next command opens a new connection.
    if (client.closed) this.#second = null;
    return replies;
  }

  /**
   * Returns a new source address, because a node delays replies to an address that has sent many wrong
   * passwords. Only Linux has this many loopback addresses.
   */
  #nextAddress(): string {
    const number = this.#opened++ % 62_500;
    return process.platform === 'linux'
      ? `127.1.${Math.floor(number / 250)}.${1 + (number % 250)}`
      : '127.0.0.1';
  }

  close(): void {
    this.#first.close();
    this.#second?.close();
  }
}

/** `to` is a port, or the path of a socket. */
async function open(to: number | string, protocol: 2 | 3, localAddress = '127.0.0.1'): Promise<RespClient> {
  const client = await RespClient.connect(typeof to === 'number' ? { port: to, localAddress } : { path: to });
  await client.sendRaw([['HELLO', String(protocol)]]);
  return client;
}

function isSecond(command: Command | undefined): boolean {
  return command?.[0] === SECOND;
}

/** Redis 8.6 sends no reply to a failed login while it has unsent replies, so a login is not pipelined. */
function isLogin(command: Command): boolean {
  return isSecond(command) && /^(?:auth|hello)$/i.test(command[1] ?? '');
}

function sequence(groups: readonly Group[], basics: Group | undefined, seed: number): Command[] {
  const source = new Source(seed);
  const commands: Command[] = [];
  // Commands from a few groups interact more often than commands from all groups.
  const chosen = groups.filter(() => source.chance(Math.max(0.3, 1 / groups.length)));
  if (chosen.length === 0) chosen.push(source.pick(groups));
  if (groups.includes(crossShard)) chosen.push(crossShard);
  while (commands.length < SEQUENCE) {
    if (source.chance(0.04)) {
      const some = source.chance(0.3)
        ? source.pick(databases.scenes ?? [])(source)
        : [commandOf(databases, source)];
      commands.push(...some);
    }
    const group = basics !== undefined && source.chance(0.15) ? basics : source.pick(chosen);
    if (source.chance(0.02) && group.local !== true) {
      const calls = Array.from({ length: source.below(5) }, () => commandOf(group, source));
      commands.push(['MULTI'], ...calls, ['EXEC']);
    } else if (group.scenes !== undefined && source.chance(group.sceneChance ?? 0.05)) {
      commands.push(...source.pick(group.scenes)(source));
    } else commands.push(commandOf(group, source));
  }
  return commands.flatMap((command) =>
    command[0] === 'WATCH' ? [command, ...whileWatched(source, command[1] ?? '')] : [command],
  );
}

const STALE_ERRNO_ERROR = "scores can't be converted into double";

/**
 * Whether a stale `errno` has made a numeric SORT fail. In Redis, such a SORT fails if the last number that
 * any earlier command parsed was out of range and `errno` has not been cleared since. Later results cannot be
 * compared.
 */
function hasStaleErrno(expected: string, actual: string): boolean {
  return expected.includes(STALE_ERRNO_ERROR) && !actual.includes(STALE_ERRNO_ERROR);
}

/** Resolves to the expected replies and those of kvorum, and to the predictions for a proxy of shards. */
async function repliesTo(
  { redis, kvorum, rules, isPipelined }: ServerPair,
  commands: readonly Command[],
): Promise<[expected: string[], actual: string[], predictions?: Prediction[]]> {
  if (rules === null) return Promise.all([redis.send(commands), kvorum.send(commands)]);
  const actual = await kvorum.send(commands, isPipelined);
  const predictions = await rules.predict(commands, actual);
  const replies = await redis.send(predictions.map(({ command }) => command));
  return [replies.map((reply, at) => predictions[at]?.reply ?? reply), actual, predictions];
}

/** Runs the commands on both servers after emptying them. Returns the first difference between replies. */
async function findDifference(pair: ServerPair, commands: readonly Command[]): Promise<Difference | null> {
  const { groups, rules } = pair;
  const before = [
    ['DISCARD'],
    ['UNWATCH'],
    ['SELECT', '0'],
    ['FLUSHALL'],
    ...groups.flatMap((group) => group.before ?? []),
  ];
  const all = [...before, ...commands];
  const [expected, actual, predictions] = await repliesTo(pair, all);
  const queues = new Map<boolean, Command[]>();
  for (let at = before.length; at < all.length; at++) {
    const second = isSecond(all[at]);
    const args = all[at]?.slice(second ? 1 : 0) ?? [];
    const queued = queues.get(second);
    const [one = '', other = ''] = [expected[at], actual[at]];
    const difference = { at: at - before.length, expected: one, actual: other };
    const name = (args[0] ?? '').toLowerCase();
    // Nodes reject some commands in a transaction, because they handle them without the store.
    if (other.includes('not allowed inside a transaction') || hasStaleErrno(one, other)) return null;
    pair.compared++;
    rules?.count(predictions?.[at]);
    if (name === 'exec' && queued !== undefined && one.startsWith('*')) {
      const [ones, others] = [elements(one), elements(other)];
      const same =
        ones.length === others.length &&
        ones.every((reply, index) => {
          const call = queued[index] ?? [];
          return areEquivalent(comparisonOf(groups, call), reply, others[index] ?? '', call);
        });
      if (!same) return difference;
    } else if (queued !== undefined && one === '+QUEUED\r\n') {
      if (one !== other) return difference;
      queued.push(args);
    } else if (!areEquivalent(comparisonOf(groups, args), one, other, args)) return difference;
    if (name === 'multi' && one === '+OK\r\n') queues.set(second, []);
    if (name === 'exec' || (name === 'discard' && one === '+OK\r\n')) queues.delete(second);
  }
  return null;
}

/** Gives each shard an equal range of slots. Resolves to the owner of each slot. */
async function divideSlots(sharded: Sharded): Promise<string[]> {
  const names = [...sharded.shards.keys()];
  const owners = Array.from(
    { length: SLOTS },
    (_, slot) => names[Math.floor((slot * names.length) / SLOTS)] ?? '',
  );
  for (const name of names.slice(1))
    await sharded.move(`${owners.indexOf(name)}-${owners.lastIndexOf(name)}`, name);
  return owners;
}

const { values } = parseArgs({
  options: {
    commands: { type: 'string', default: '20000' },
    seed: { type: 'string', default: '1' },
    groups: { type: 'string', default: 'all' },
    protocol: { type: 'string', default: 'both' },
    differences: { type: 'string', default: '1' },
    shards: { type: 'string', default: '1' },
    gateway: { type: 'boolean' },
    server: { type: 'string', default: 'redis-server' },
  },
});
const version = serverVersion(values.server);
const isValkey = version.startsWith('Valkey');
const ownGroups = isValkey ? NEWER.valkey : version.includes(' v=8.8.') ? [...NEWER.redis88, numbers] : null;
if (ownGroups === null && !version.includes(' v=8.6.'))
  throw new Error(
    `${values.server} is not Redis 8.6, Redis 8.8 or Valkey: install one and pass it with --server, see docs/internals/testing.md`,
  );
const isSharded = values.shards !== '1';
const known = new Map(
  (ownGroups ?? [...(await loadGroups()).values(), ...NEWER.redis]).map((group) => [group.name, group]),
);
if (isSharded) known.set(crossShard.name, crossShard);
const groups =
  values.groups === 'all'
    ? [...known.values()]
    : values.groups.split(',').map((name) => {
        const group = known.get(name);
        if (group === undefined)
          throw new Error(`no group ${name}; there are ${[...known.keys()].join(', ')}`);
        return group;
      });
const total = Number(values.commands);
const protocols =
  values.protocol === 'both' ? ([2, 3] as const) : ([values.protocol === '3' ? 3 : 2] as const);
// Redis notices timeouts of blocked clients `hz` times a second.
await using redis = await RedisServer.start(['--databases', '16', '--hz', '500'], null, values.server);
const cluster = isSharded
  ? await Sharded.start(Number(values.shards), 1, ['--fsync', 'never', '--proxy'])
  : await Cluster.start(1, ['--fsync', 'never']);
let differences = 0;
try {
  const owners = cluster instanceof Sharded ? await divideSlots(cluster) : null;
  await using gateway = values.gateway ? await GatewayProcess.start(cluster.nodes.slice(0, 1)) : null;
  const port = (gateway ?? cluster.nodes[0])?.port ?? 0;
  // Connects before any command runs, because commands may lock out new connections.
  const pairs = await Promise.all(
    protocols.map(async (protocol) => ({
      protocol,
      compared: 0,
      isPipelined: true,
      rules: owners === null ? null : new ShardRules(await open(redis.path, 2), owners),
      groups: [...known.values()],
      redis: await Side.to(redis.path, protocol),
      kvorum: await Side.to(port, protocol),
    })),
  );
  for (const pair of pairs) {
    const { protocol } = pair;
    let [done, leftOut] = [0, 0];
    for (
      let seed = Number(values.seed);
      pair.compared < total / protocols.length && differences < Number(values.differences);
      seed++, done++
    ) {
      const intended = sequence(groups, known.get('basics'), seed).filter(
        (command, at, all) =>
          isValkey || !differsOnPurpose(command.slice(isSecond(command) ? 1 : 0), all.slice(0, at)),
      );
      const commands = isSharded ? intended.filter(isPredictable) : intended;
      leftOut += intended.length - commands.length;
      pair.isPipelined = seed % UNPIPELINED_EVERY !== 0;
      const difference = await findDifference(pair, commands);
      if (difference === null) continue;
      differences++;
      const { compared } = pair;
      const [least, { at, expected, actual }] = await shrink(commands, difference, (fewer) =>
        findDifference(pair, fewer),
      );
      pair.compared = compared;
      console.log(`RESP${protocol}, seed ${seed}: the replies differ`);
      for (const args of least) console.log(`  ${args.map((arg) => JSON.stringify(arg)).join(' ')}`);
      console.log(`command ${at}: ${JSON.stringify(least[at])}`);
      console.log(`  redis  ${JSON.stringify(expected)}\n  kvorum ${JSON.stringify(actual)}`);
    }
    console.log(
      `RESP${protocol}: ${pair.compared} commands in ${done} sequences${differences > 0 ? '' : ', no difference'}`,
    );
    if (pair.rules !== null)
      console.log([...pair.rules.report(), `  left out as unpredictable: ${leftOut}`].join('\n'));
    pair.rules?.close();
    pair.redis.close();
    pair.kvorum.close();
    if (differences > 0) break;
  }
} finally {
  await cluster.stop();
}
process.exitCode = differences > 0 ? 1 : 0;
