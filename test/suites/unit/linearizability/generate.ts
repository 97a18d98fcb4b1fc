/**
 * Random histories of an object that is really atomic, and a brute-force checker that is obviously correct.
 */
import type { Call, Operation, Reply } from '../../../support/linearizability/history.ts';
import { keyOf, run, type Value } from '../../../support/linearizability/models.ts';
import type { Random } from '../../../sim/random.ts';

export interface Shape {
  readonly operations: number;
  readonly clients: number;
  readonly keys: number;
  /** The share of operations of unknown outcome. */
  readonly unknown: number;
  /** The share of operations that are transactions over two of all keys. */
  readonly transactions: number;
}

/** Longest duration of an operation in ms. The operation takes effect at any point within its duration. */
const DURATION_MS = 20;

/**
 * Returns the replies of an atomic object to clients that overlap. Such a history is linearizable, because
 * every operation takes effect at a single point in time.
 */
export function atomicHistory(random: Random, shape: Shape): Operation[] {
  const free = Array.from({ length: shape.clients }, () => 0);
  const planned = Array.from({ length: shape.operations }, (_, at) => {
    const client = random.below(shape.clients);
    const invoked = Math.floor(free[client]! + random.next() * 4);
    const returned = Math.floor(invoked + random.next() * DURATION_MS);
    free[client] = returned + 1;
    const known = !random.chance(shape.unknown);
    const late = random.chance(0.5) ? random.next() * 10 * DURATION_MS : Infinity;
    const effect = known ? invoked + random.next() * (returned - invoked) : invoked + late;
    return { client: `c${client}`, invoked, returned, known, effect, calls: calls(random, shape, `v${at}`) };
  });
  const values = new Map<string, Value>();
  return planned
    .sort((a, b) => a.effect - b.effect)
    .map(({ client, invoked, returned, known, effect, calls: wanted }) => {
      const replies = effect === Infinity ? [] : execute(values, wanted);
      return { client, invoked, calls: wanted, outcome: known ? { returned, replies } : null };
    });
}

function calls(random: Random, shape: Shape, token: string): Call[] {
  const count = random.chance(shape.transactions) ? 2 : 1;
  return Array.from({ length: count }, (): Call => {
    const at = random.below(shape.keys);
    return random.pick(KINDS[at % KINDS.length]!(`k${at}`, `${token};`));
  });
}

/** Possible calls on a key. Every kind of key has its own. */
const KINDS: readonly ((key: string, token: string) => readonly Call[])[] = [
  (key, token) => [
    ['GET', key],
    ['GET', key],
    ['SET', key, token],
    ['SET', key, token, 'NX'],
    ['SET', key, token, 'XX'],
    ['SET', key, token, 'GET'],
    ['DEL', key],
  ],
  (key) => [
    ['GET', key],
    ['INCRBY', key, '1'],
    ['INCRBY', key, '2'],
  ],
  (key, token) => [
    ['GET', key],
    ['APPEND', key, token],
    ['SET', key, token],
  ],
  (key, token) => [
    ['LRANGE', key, '0', '-1'],
    ['RPUSH', key, token],
    ['LPOP', key],
  ],
];

/** Changes one reply or one interval, so that the history may no longer be linearizable. */
export function mutated(random: Random, history: readonly Operation[]): Operation[] {
  const chosen = random.below(history.length);
  return history.map((operation, at) => {
    const { invoked, outcome } = operation;
    if (at !== chosen) return operation;
    if (outcome === null) return { ...operation, invoked: invoked + random.below(4 * DURATION_MS) };
    if (random.chance(0.4)) {
      const by = random.below(4 * DURATION_MS);
      return {
        ...operation,
        invoked: invoked + by,
        outcome: { ...outcome, returned: outcome.returned + by },
      };
    }
    // The replies of another operation with the same number of calls; numbers are sometimes increased by one.
    const others = history.flatMap((other) => (other.outcome?.replies ? [other.outcome.replies] : []));
    const replies = random.pick(others.filter(({ length }) => length === operation.calls.length));
    const more = replies.map((reply) =>
      typeof reply === 'number' && random.chance(0.5) ? reply + 1 : reply,
    );
    return { ...operation, outcome: { ...outcome, replies: more } };
  });
}

/** Removes some replies. More orders are then allowed. */
export function withIgnoredReplies(random: Random, history: readonly Operation[]): Operation[] {
  return history.map((operation) => {
    const { outcome } = operation;
    return outcome === null || random.chance(0.5)
      ? operation
      : { ...operation, outcome: { ...outcome, replies: null } };
  });
}

/** Tries every order of every choice of unknown outcomes. Only for a handful of operations. */
export function bruteForce(
  left: readonly Operation[],
  values: ReadonlyMap<string, Value> = new Map(),
): boolean {
  if (left.every(({ outcome }) => outcome === null)) return true;
  return left.some((next) => {
    const tooLate = left.some(({ outcome }) => outcome !== null && outcome.returned < next.invoked);
    if (tooLate) return false;
    const after = new Map(values);
    const replies = execute(after, next.calls);
    const got = next.outcome?.replies ?? null;
    if (got !== null && JSON.stringify(got) !== JSON.stringify(replies)) return false;
    return bruteForce(
      left.filter((other) => other !== next),
      after,
    );
  });
}

function execute(values: Map<string, Value>, wanted: readonly Call[]): Reply[] {
  return wanted.map((call) => {
    const { value, reply } = run(values.get(keyOf(call)) ?? null, call);
    values.set(keyOf(call), value);
    return reply;
  });
}
