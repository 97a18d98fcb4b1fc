/**
 * Compares a proxy of several shards with one Redis server. A request that the proxy rejects by design is
 * predicted from the tables in `docs/operations/shards.md`, and from the keys that Redis finds in it. The
 * proxy must reply with exactly that error, and Redis gets a substitute that changes nothing.
 */
import { keySlot } from '../../src/store/slots/slot.ts';
import type { Args, RespClient } from '../support/resp-client.ts';
import { CLOSED } from './compare.ts';
import { SECOND } from './group.ts';

/** Commands that may have keys in several slots anywhere, and those that may only outside a transaction. */
const ANYWHERE = /^(?:mget|exists|touch|mset|del|unlink|xread|watch)$/;
const ALONE = /^(?:msetnx|msetex|lmove|rpoplpush|smove|lmpop|zmpop)$/;
const SCRIPT = /^(?:eval|evalsha|fcall)(?:_ro)?$/;
const BLOCKING = /^(?:b[lr]pop|brpoplpush|blmove|b[lz]mpop|bzpopmin|bzpopmax)$/;
/** Commands that fail a transaction at EXEC. */
const COVERS_ALL = /^(?:dbsize|keys|scan|randomkey|flushdb|flushall|script\|flush)$/;
const CHANGES_ALL = /^(?:config\|set|function\|(?:load|delete|flush|restore))$/;
/** Errors that take precedence over the rules of shards. Redis gets such a request, and must agree. */
const EARLIER_ERROR = /^-(?:NOAUTH|NOPERM|EXECABORT|ERR Can't execute|ERR wrong number of arguments)/;
const UNDECLARED_ACCESS = /redis\.p?call(?!\('\w+', KEYS\[1\])/;
const DATABASE = /^(?:\d|1[0-5])$/;
/** Replaces SWAPDB, which fails only when it runs. That may be inside EXEC. */
const FAILING_SWAP = ['EVAL', "return {err='ERR SWAPDB is not allowed in a cluster of several shards'}", '0'];

interface Rejection {
  readonly error: string;
  /** What Redis gets instead. */
  readonly substitute: Args;
}

interface Queued {
  readonly name: string;
  readonly args: Args;
  readonly keys: readonly string[];
}

interface Connection {
  /** Null outside a transaction. */
  queue: Queued[] | null;
  watched: string[];
}

export interface Prediction {
  /** The command for Redis. */
  readonly command: Args;
  /** The proxy's reply, if it is not that of Redis. */
  readonly reply: string | null;
  /** The heading and the name under which the request is counted. */
  readonly countsAs: readonly [heading: string, name: string] | null;
}

/**
 * False for a script that may use undeclared keys, because only running it shows its slots. Also false for a
 * malformed SWAPDB, which may get either of its two errors.
 */
export function isPredictable(command: Args): boolean {
  const args = argsOf(command);
  if (nameOf(args) === 'swapdb') return args.length === 3 && args.slice(1).every((arg) => DATABASE.test(arg));
  return !args.some((arg) => UNDECLARED_ACCESS.test(arg));
}

function argsOf(command: Args): Args {
  return command.slice(command[0] === SECOND ? 1 : 0);
}

function nameOf([name = '', subcommand = '']: Args): string {
  return (/^(?:config|function|script)$/i.test(name) ? `${name}|${subcommand}` : name).toLowerCase();
}

function mayBlock(args: Args): boolean {
  const name = nameOf(args);
  return BLOCKING.test(name) || (name.startsWith('xread') && args.some((arg) => /^block$/i.test(arg)));
}

/** Whether SORT has a pattern, which can name keys of any slot. */
function hasPattern(args: Args): boolean {
  if (!nameOf(args).startsWith('sort')) return false;
  return args.some((arg, at) => at > 2 && arg.includes('*') && /^(?:by|get)$/i.test(args[at - 1] ?? ''));
}

function reasonToReject(args: Args, inTransaction: boolean): string | null {
  const name = nameOf(args);
  if (SCRIPT.test(name)) return 'runs a script, which can use only one slot';
  if (mayBlock(args)) return 'can block on only one slot';
  if (ALONE.test(name)) return inTransaction ? 'can use several slots only outside a transaction' : null;
  return ANYWHERE.test(name) ? null : 'needs all its values in one shard';
}

function commandRejection(args: Args, keys: readonly string[], inTransaction: boolean): Rejection | null {
  const isCrossSlot = new Set(keys.map((key) => keySlot(key))).size > 1 || hasPattern(args);
  const reason = isCrossSlot ? reasonToReject(args, inTransaction) : null;
  if (reason === null) return null;
  return {
    error: `CROSSSLOT Keys in request don't hash to the same slot: '${nameOf(args)}' ${reason}; give its keys the same hash tag, as in {user1}:a and {user1}:b`,
    // An unknown command fails an open transaction too.
    substitute: ['REJECTED'],
  };
}

function matchesOneSlot({ name, args }: Queued): boolean {
  const option = args.findLastIndex(
    (arg, at) => at % 2 === 0 && /^match$/i.test(arg) && at + 1 < args.length,
  );
  if (name !== 'keys' && (name !== 'scan' || option === -1)) return false;
  return /^[^*?[\\]*$|^[^*?[\\{]*\{[^*?[\\}]+\}/.test(args[name === 'keys' ? 1 : option + 1] ?? '');
}

function execRejection(queue: readonly Queued[]): Rejection | null {
  const [covers, changes] = [COVERS_ALL, CHANGES_ALL].map((names) =>
    queue.find((call) => names.test(call.name) && !matchesOneSlot(call)),
  );
  const problem =
    covers === undefined
      ? changes && `'${changes.name}' changes all shards`
      : `'${covers.name}' covers all shards`;
  if (problem === undefined) return null;
  return { error: `ERR ${problem}; send it outside of a transaction`, substitute: ['DISCARD'] };
}

/** Redis finds the keys of an XREADGROUP only if a GROUP option precedes them. */
function withGroup(args: Args): Args {
  return nameOf(args) === 'xreadgroup' ? args.toSpliced(1, 0, 'GROUP', 'g', 'c') : args;
}

/** Updates the state of a connection with a reply of the proxy. That reply is compared like any other. */
function track(connection: Connection, request: Queued, reply: string): void {
  const { name, keys } = request;
  const isOk = reply.startsWith('+');
  const hasEnded = name === 'exec' ? connection.queue !== null : isOk && /^(?:discard|reset)$/.test(name);
  if (reply === CLOSED || hasEnded) Object.assign(connection, { queue: null, watched: [] });
  else if (reply === '+QUEUED\r\n') connection.queue?.push(request);
  else if (isOk && name === 'multi') connection.queue = [];
  else if (isOk && name === 'watch') connection.watched.push(...keys);
  else if (isOk && name === 'unwatch') connection.watched = [];
}

export class ShardRules {
  readonly #redis: RespClient;
  readonly #owners: readonly string[];
  readonly #counts = new Map<string, Map<string, number>>();

  /** `redis`: a connection that is used only for COMMAND GETKEYS. `owners`: the shard of each slot. */
  constructor(redis: RespClient, owners: readonly string[]) {
    this.#redis = redis;
    this.#owners = owners;
  }

  /** `replies`: those of the proxy, which show whether a MULTI or WATCH took effect. */
  async predict(commands: readonly Args[], replies: readonly string[]): Promise<Prediction[]> {
    const requests = commands.map(argsOf);
    const found = await this.#redis.send(requests.map((args) => ['COMMAND', 'GETKEYS', ...withGroup(args)]));
    const [first, second]: [Connection, Connection] = [
      { queue: null, watched: [] },
      { queue: null, watched: [] },
    ];
    return requests.map((args, at): Prediction => {
      const prefix = commands[at]?.[0] === SECOND ? [SECOND] : [];
      const connection = prefix.length === 0 ? first : second;
      const [name, reply = '', listed] = [nameOf(args), replies[at], found[at]];
      const keys = Array.isArray(listed) ? listed.map(String) : [];
      const { queue, watched } = connection;
      const isExec = name === 'exec' && queue !== null;
      const used = isExec ? [...watched, ...queue.flatMap((call) => call.keys)] : keys;
      const rejection = isExec ? execRejection(queue) : commandRejection(args, keys, queue !== null);
      track(connection, { name, args, keys }, reply);
      if (rejection !== null && reply !== CLOSED && !EARLIER_ERROR.test(reply)) {
        const command = [...prefix, ...rejection.substitute];
        return { command, reply: `-${rejection.error}\r\n`, countsAs: ['rejected as predicted', name] };
      }
      const shards = new Set(used.map((key) => this.#owners[keySlot(key)]));
      const hasRun = shards.size > 1 && reply !== '+QUEUED\r\n' && !EARLIER_ERROR.test(reply);
      const label = isExec && /^(?:_|\*-1)/.test(reply) ? 'exec after a change to a watched key' : name;
      const command = [...prefix, ...(name === 'swapdb' ? FAILING_SWAP : args)];
      return { command, reply: null, countsAs: hasRun ? ['ran across shards', label] : null };
    });
  }

  /** Call for each request whose reply was compared. */
  count(prediction: Prediction | undefined): void {
    const countsAs = prediction?.countsAs ?? null;
    if (countsAs === null) return;
    const [heading, name] = countsAs;
    const names = this.#counts.get(heading) ?? new Map<string, number>();
    this.#counts.set(heading, names.set(name, (names.get(name) ?? 0) + 1));
  }

  /** Returns one line for each heading. */
  report(): string[] {
    const lines = Array.from(this.#counts, ([heading, names]) => {
      const counts = [...names].sort(([, one], [, other]) => other - one);
      const total = counts.reduce((sum, [, count]) => sum + count, 0);
      return `  ${heading}: ${total} (${counts.map((entry) => entry.join(' ')).join(', ')})`;
    });
    return lines.sort();
  }

  close(): void {
    this.#redis.close();
  }
}
