/**
 * The differences that conversations may show. Each is a row under "Connections and nodes" in ../README.md,
 * which a test checks.
 */
import { type Layout, mayBlock, type Send, type Step } from './conversation.ts';
import type { Frame } from './record.ts';

interface Intended {
  /** The first cell of the row. */
  readonly where: string;
  /** Set if only later releases of Redis differ from kvorum. */
  readonly matchesRedis7?: true;
  /** Whether a request is left out. `blocked`: the requests blocked at that point. `sent`: all so far. */
  readonly omits?: (send: Send, layout: Layout, blocked: readonly Send[], sent: readonly Send[]) => boolean;
  /** Whether all connections await what a request causes before the conversation continues. */
  readonly arrivesLate?: (send: Send, layout: Layout, blocked: readonly Send[]) => boolean;
  /** Returns a request that another connection sends to the same node after a step, to await its effects. */
  readonly barrier?: (step: Step, layout: Layout) => string | null;
  /** Removes the part of a reply that may differ. */
  readonly mask?: (reply: string, send: Send, layout: Layout) => string;
}

export const INTENDED: readonly Intended[] = [
  {
    where: 'commands that describe a server or name a client',
    mask: (reply, { view }) => view?.(reply) ?? reply,
  },
  {
    where: '`READONLY`, `READWRITE` and `CLUSTER HELP`',
    mask: (reply, { request }) =>
      /^(?:READONLY|READWRITE|CLUSTER HELP)$/.test(request) && /^[+*]|cluster support disabled/.test(reply)
        ? ''
        : reply,
  },
  {
    where: 'a client that blocks on several keys',
    matchesRedis7: true,
    omits: ({ request }, _layout, blocked) =>
      request.startsWith('BLPOP %list2 %list1 ') &&
      blocked.some((other) => /^(?:BLMOVE|BRPOPLPUSH) /.test(other.request)),
  },
  {
    where: 'a blocked `XREAD`',
    arrivesLate: ({ request }, _layout, blocked) =>
      /^(?:XADD|XGROUP) /.test(request) && blocked.some((other) => other.request.startsWith('XREAD ')),
  },
  {
    where: 'a blocked `XREADGROUP`',
    arrivesLate: ({ request }, _layout, blocked) =>
      /^(?:DEL %stream|XGROUP DESTROY)/.test(request) &&
      blocked.some((other) => other.request.startsWith('XREADGROUP ')),
  },
  {
    where: '`XGROUP DESTROY` of a tracked stream',
    omits: ({ request }, _layout, _blocked, sent) =>
      request.startsWith('XGROUP DESTROY ') && sent.some((other) => other.request.includes('TRACKING ON')),
  },
  // No generated conversation needs an allowance for this row.
  { where: 'scripts and `SWAPDB`' },
  {
    where: 'a script of a tracking client',
    // These connections never track keys while they run a script.
    omits: ({ connection, request }, { hasFollowers }) =>
      hasFollowers && request.startsWith('EVAL ') && !['a', 'x', 'y'].includes(connection),
  },
  {
    where: 'a closed connection',
    barrier: (step, { hasFollowers }) =>
      hasFollowers &&
      (step.kind === 'close' || (step.kind === 'send' && step.request.startsWith('CLIENT KILL')))
        ? 'SUBSCRIBE %barrier; UNSUBSCRIBE %barrier; DEL %barrier'
        : null,
  },
  {
    where: 'keyspace notifications and `INFO keyspace` with several shards',
    omits: ({ connection, request }, { isRemote }) => isRemote(connection) && request.includes('keyspace'),
  },
  {
    where: 'messages from another shard',
    // These two publishers never subscribe, so no message races with their replies.
    omits: ({ connection, request }, { isWithinMain }) =>
      !isWithinMain && request.includes('PUBLISH') && !['a', 'y'].includes(connection),
    arrivesLate: ({ request }, { isWithinMain }) => !isWithinMain && /PUBLISH|%observed/.test(request),
  },
  {
    where: 'a client that blocks on a key of another shard',
    omits: (send, { isRemote }, blocked) =>
      blocked.some(
        (other) =>
          other.topic === send.topic &&
          (mayBlock(send.request)
            ? isRemote(send.connection) || isRemote(other.connection)
            : isRemote(other.connection) && /^LPUSH.*;/.test(send.request)),
      ),
    arrivesLate: (_send, { isRemote }, blocked) => blocked.some(({ connection }) => isRemote(connection)),
  },
  {
    where: '`CLIENT TRACKING` with several shards',
    omits: ({ request }, { isSharded }) => isSharded && request.includes('CLIENT TRACKING '),
  },
];

/** The intended differences for one conversation. */
export class Allowances {
  readonly #rules: readonly Intended[];
  readonly #layout: Layout;

  constructor(rules: readonly Intended[], layout: Layout) {
    this.#rules = rules;
    this.#layout = layout;
  }

  omits(send: Send, blocked: readonly Send[], sent: readonly Send[]): boolean {
    return this.#rules.some((rule) => rule.omits?.(send, this.#layout, blocked, sent));
  }

  arrivesLate(send: Send, blocked: readonly Send[]): boolean {
    return this.#rules.some((rule) => rule.arrivesLate?.(send, this.#layout, blocked));
  }

  barriersAfter(step: Step): string[] {
    return this.#rules.flatMap((rule) => rule.barrier?.(step, this.#layout) ?? []);
  }

  matches({ text, replyTo }: Frame, actual: string): boolean {
    if (text === actual) return true;
    if (replyTo === null) return false;
    // Redis is no reference for a command that it lacks.
    if (/^-ERR unknown (?:sub)?command/.test(text)) return true;
    const view = (reply: string): string =>
      this.#rules.reduce((rest, rule) => rule.mask?.(rest, replyTo, this.#layout) ?? rest, reply);
    return view(text) === view(actual);
  }
}
