/**
 * Clients that use blocking commands. They push elements into queues and pop them, mostly before the elements
 * exist, and sometimes close their connections while blocked. {@link ./queues.ts} checks what they receive.
 */
import { call, type Reply } from '../../../src/store/testing/harness.ts';
import { type RequestOutcome, Caller, type CallerOptions, type ClientRequest } from './caller.ts';
import type { Machine } from './machine.ts';
import type { NodeWorld } from './world.ts';

export interface WaitingOptions extends CallerOptions {
  /** Timeout in ms after which a client that is not blocked abandons its connection. */
  readonly timeoutMs: number;
  /** Fraction of requests that push elements into a queue. */
  readonly putRate: number;
  /** Number of queues of each kind. */
  readonly keys: number;
}

/** The key for the final check of a run, in which every blocked client must be served. */
export const LAST_QUEUE = 'w9';
/** A client stays blocked on a key for up to this many times its usual timeout. */
const BLOCKED_TIMEOUT_FACTOR = 20;
/** Maximum number of elements in a queue at any time, and in total for a queue that is never emptied. */
const HELD_MAX = 12;
const EVER_MAX = 40;

const KINDS = ['list', 'list', 'two lists', 'list from behind', 'sorted set', 'stream', 'ring'] as const;
type Kind = (typeof KINDS)[number];

/** First letter of the keys of each kind. */
const LETTERS: Readonly<Record<Kind, string>> = {
  list: 'w',
  'two lists': 'w',
  'list from behind': 'v',
  'sorted set': 'y',
  stream: 'x',
  ring: 'm',
};

/** A request that takes elements: the command, and how to parse its reply. */
interface Taking {
  readonly args: readonly string[];
  /** Queues from which the command may take an element. */
  readonly from: readonly string[];
  /** Extracts the queue and the elements from a reply. Empty if there was nothing to take. */
  readonly got: (reply: Reply) => readonly { readonly queue: string; readonly text: string }[];
  readonly ordered: boolean;
}

export class WaitingClient extends Caller {
  readonly #name: string;
  readonly #options: WaitingOptions;
  /** A stream whose consumer group has to be created. */
  #groupless: string | null = null;
  /** Whether the client is waiting for, or has received, an element of {@link LAST_QUEUE}. */
  #last: 'no' | 'wanted' | 'got' = 'no';

  constructor(world: NodeWorld, name: string, options: WaitingOptions) {
    super(world, name, options);
    this.#name = name;
    this.#options = options;
  }

  /** From now on the client blocks on {@link LAST_QUEUE} until it receives an element. */
  waitForLast(): void {
    this.#last = 'wanted';
  }

  get hasLast(): boolean {
    return this.#last === 'got';
  }

  protected override next(): ClientRequest | null {
    const { world } = this;
    // No timeout: there is exactly one element per client, so a client that disconnected while its element
    // was in flight would later take another client's.
    if (this.#last === 'wanted')
      return this.#take(popped(['BLPOP', LAST_QUEUE, '0'], [LAST_QUEUE]), Number.POSITIVE_INFINITY);
    if (!world.clientsActive) return null;
    if (this.#groupless !== null) return this.#createGroup(this.#groupless);
    const { random } = this;
    const kind = random.pick(KINDS);
    const key = `${LETTERS[kind]}${random.below(this.#options.keys)}`;
    return random.chance(this.#options.putRate) && this.#hasCapacity(kind, key)
      ? this.#put(kind, key)
      : this.#take(this.#taking(kind, key));
  }

  /** Checks the contents of the queues after the run. */
  static settle({ queues }: NodeWorld, on: Machine, keys: number): void {
    for (let at = 0; at < keys; at += 1) {
      for (const key of [`w${at}`, `v${at}`]) queues.settle(key, elements(on, 'LRANGE', key, '0', '-1'));
      queues.settle(`y${at}`, elements(on, 'ZRANGE', `y${at}`, '0', '-1'));
      queues.settle(`x${at}`, undelivered(on, `x${at}`));
      const ring = [`m${at}`, `m${at}'`].flatMap((key) => elements(on, 'LRANGE', key, '0', '-1'));
      queues.settle(`m${at}`, ring);
    }
  }

  #hasCapacity(kind: Kind, key: string): boolean {
    const { queues } = this.world;
    const bounded = kind === 'stream' || kind === 'ring';
    return bounded ? queues.size(key) < EVER_MAX : queues.held(key) < HELD_MAX;
  }

  #blockedTimeoutMs(): number {
    return this.#options.timeoutMs * this.random.spread(1, BLOCKED_TIMEOUT_FACTOR);
  }

  // --- Putting elements in ---------------------------------------------------------------------------------

  #put(kind: Kind, key: string): ClientRequest {
    const { queues, schedule, coverage } = this.world;
    const count = kind === 'stream' ? 1 : 1 + this.random.below(3);
    const texts = Array.from({ length: count }, () => queues.element(key, schedule.now));
    return this.#request(['log', putting(kind, key, texts)], this.#options.timeoutMs, (reply) => {
      if (reply.kind === 'rejected') queues.rejected(key, texts);
      if (reply.kind !== 'reply') return;
      if (reply.reply instanceof Error) {
        this.world.fail('DC', `a client received the unexpected error ${reply.reply.message}`);
        return;
      }
      coverage.count('elements put into queues', texts.length);
      queues.put(key, texts, schedule.now);
    });
  }

  #createGroup(key: string): ClientRequest {
    const args = ['XGROUP', 'CREATE', key, 'g', '0', 'MKSTREAM'];
    return this.#request(['log', args], this.#options.timeoutMs, ({ kind }) => {
      if (kind === 'reply') this.#groupless = null;
    });
  }

  // --- Taking elements out ---------------------------------------------------------------------------------

  #taking(kind: Kind, key: string): Taking {
    const { random } = this;
    const milliseconds = random.chance(0.5) ? 0 : Math.ceil(random.spread(5, 5000));
    const seconds = String(milliseconds / 1000);
    switch (kind) {
      case 'list':
        return random.chance(0.5)
          ? popped(['BLPOP', key, seconds], [key])
          : popped(['BLMPOP', seconds, '1', key, 'LEFT'], [key]);
      case 'two lists': {
        const other = `w${random.below(this.#options.keys)}`;
        return popped(['BLPOP', key, other, seconds], [...new Set([key, other])]);
      }
      case 'list from behind':
        return popped(['BRPOP', key, seconds], [key]);
      case 'sorted set': {
        const args = random.pick([
          ['BZPOPMIN', key, seconds],
          ['BZPOPMAX', key, seconds],
          ['BZMPOP', seconds, '1', key, 'MIN'],
        ]);
        return { ...popped(args, [key]), ordered: false };
      }
      case 'stream': {
        const block = ['BLOCK', String(milliseconds)];
        const args = ['XREADGROUP', 'GROUP', 'g', this.#name, 'COUNT', '1', ...block, 'STREAMS', key, '>'];
        return { args, from: [key], got: (reply) => read(key, reply), ordered: true };
      }
      case 'ring': {
        const [from, to] = random.chance(0.5) ? [key, `${key}'`] : [`${key}'`, key];
        const args = random.pick([
          ['BLMOVE', from, to, 'LEFT', 'RIGHT', seconds],
          ['BLMOVE', from, to, 'RIGHT', 'RIGHT', seconds],
          ['BRPOPLPUSH', from, to, seconds],
          ['LMOVE', from, to, 'LEFT', 'LEFT'],
        ]);
        const got = (reply: Reply): { queue: string; text: string }[] =>
          reply === null ? [] : [{ queue: key, text: String(reply) }];
        return { args, from: [], got, ordered: false };
      }
    }
  }

  #take({ args, from, got, ordered }: Taking, timeoutMs: number = this.#blockedTimeoutMs()): ClientRequest {
    const { queues, coverage } = this.world;
    const floors = new Map(from.map((key) => [key, queues.floor(key)]));
    const waits = call(...args).command.flags.includes('blocking');
    if (waits) coverage.count('commands that may wait');
    const isProxied = waits && this.random.chance(0.5);
    const request = this.#request(['log', args, waits], timeoutMs, (reply) => {
      if (reply.kind === 'unknown') for (const key of from) queues.missedReply(key);
      if (reply.kind !== 'reply') return;
      if (reply.reply instanceof Error) {
        this.#failed(reply.reply.message, args);
        return;
      }
      const taken = got(reply.reply);
      if (waits) coverage.count(taken.length > 0 ? 'clients served by a queue' : 'waits that timed out');
      for (const { queue, text } of taken) {
        if (from.length === 0) queues.moved(queue, text);
        else queues.taken(queue, text, ordered ? (floors.get(queue) ?? null) : null);
        if (queue === LAST_QUEUE) this.#last = 'got';
      }
    });
    const make: ClientRequest['make'] = (session) => {
      session.onCancelled = () => from.forEach((key) => queues.tookNothing(key));
      return request.make(session);
    };
    return { ...request, make, isProxied };
  }

  #failed(message: string, args: readonly string[]): void {
    if (message.startsWith('NOGROUP')) this.#groupless = args.at(-2) ?? null;
    else this.world.fail('DC', `a client received the unexpected error ${message}`);
  }

  #request(
    [lane, args, waits = false]: readonly [lane: 'log', args: readonly string[], waits?: boolean],
    timeoutMs: number,
    onOutcome: (reply: RequestOutcome) => void,
  ): ClientRequest {
    const make: ClientRequest['make'] = (session) => (waits ? session.mayWait(args) : session.command(args));
    return { lane, make, timeoutMs, onOutcome };
  }
}

function putting(kind: Kind, key: string, texts: readonly string[]): readonly string[] {
  switch (kind) {
    case 'list':
    case 'two lists':
    case 'ring':
      return ['RPUSH', key, ...texts];
    case 'list from behind':
      return ['LPUSH', key, ...texts];
    case 'sorted set':
      // Scores in no particular order, computed from the elements' numbers.
      return ['ZADD', key, ...texts.flatMap((text) => [String((Number(text.slice(1)) * 7919) % 1000), text])];
    case 'stream':
      return ['XADD', key, '*', 'element', ...texts];
  }
}

/**
 * Parses a reply of the form `[key, element]`, `[key, element, score]`, `[key, [element, …]]` or `[key,
 * [[element, score], …]]`.
 */
function popped(args: readonly string[], from: readonly string[]): Taking {
  return {
    args,
    from,
    got: (reply) => {
      if (!Array.isArray(reply)) return [];
      let [, element = null] = reply;
      while (Array.isArray(element)) element = element[0] ?? null;
      return [{ queue: String(reply[0]), text: String(element) }];
    },
    ordered: true,
  };
}

/** Whether a key holds an element to take. */
export function holds(on: Machine, key: string): boolean {
  return key.startsWith(LETTERS.stream) ? undelivered(on, key).length > 0 : on.query('EXISTS', key) !== 0;
}

/** Parses a reply of the form `[[key, [[id, [field, element]]]]]`. */
function read(key: string, reply: Reply): { queue: string; text: string }[] {
  const entries = at(at(reply, 0), 1);
  if (!Array.isArray(entries)) return [];
  return entries.map((entry) => ({ queue: key, text: String(at(at(entry, 1), 1)) }));
}

function at(reply: Reply, place: number): Reply {
  return Array.isArray(reply) ? (reply[place] ?? null) : null;
}

function elements(on: Machine, ...args: string[]): string[] {
  const reply = on.query(...args);
  return Array.isArray(reply) ? reply.map(String) : [];
}

/** Returns the elements of a stream after the last entry delivered to its group. */
function undelivered(on: Machine, key: string): string[] {
  const groups = on.query('XINFO', 'GROUPS', key);
  const group = at(groups, 0);
  const last = Array.isArray(group) ? String(group[group.indexOf('last-delivered-id') + 1]) : '0-0';
  const entries = on.query('XRANGE', key, `(${last}`, '+');
  return Array.isArray(entries) ? entries.map((entry) => String(at(at(entry, 1), 1))) : [];
}
