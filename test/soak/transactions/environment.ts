/** What the workload needs from its surroundings, which are either the simulator or real processes. */
import type { Random } from '../../sim/random.ts';

export type Args = readonly string[];

/** A condition of `/v1/transaction`. */
export type Condition = { readonly key: string } & (
  | { readonly value: string }
  | { readonly version: number }
);

export type Identity = { readonly session: number; readonly sequence: number } | { readonly key: string };

export interface Request {
  /** Several commands are sent as a transaction. */
  readonly commands: readonly Args[];
  readonly database?: number;
  /** The commands run only if all of these hold. Not for pipelines. */
  readonly conditions?: readonly Condition[];
  /** Makes the write idempotent. Not for pipelines. */
  readonly identity?: Identity;
}

export type Outcome =
  | {
      readonly kind: 'committed';
      /** One for each command. */
      readonly replies: readonly unknown[];
      /** The versions of the conditions' keys afterwards. */
      readonly versions?: readonly number[];
    }
  /** A watch, a condition or a guard has failed. */
  | { readonly kind: 'unmet' }
  /** The request was not run and never will be. */
  | { readonly kind: 'rejected' }
  | { readonly kind: 'unknown' };

/** A client's connection. Only one call may be in progress. An unexpected error reply fails the run. */
export interface Connection {
  /** Sends a pipeline to a proxy. A single request for one slot may go to its shard directly instead. */
  send(requests: readonly Request[]): Promise<Outcome[]>;
  /** Sends WATCH, then `read`, and then the transaction that `write` makes of the replies to `read`. */
  watching(keys: Args, read: Request, write: (replies: readonly unknown[]) => Request): Promise<Outcome>;
}

export interface Environment {
  readonly random: Random;
  /** Prefixes of the keys. Hash tags make transactions compete for a few slots. */
  readonly prefixes: readonly string[];
  /** A monotonic clock in ms. */
  now(): number;
  sleep(ms: number): Promise<void>;
  connect(): Connection;
  count(situation: string): void;
  fail(evidence: string): void;
}

export async function sendOne(connection: Connection, request: Request): Promise<Outcome> {
  return (await connection.send([request]))[0]!;
}

/** Resolves to the replies, or to null unless the commands have committed. */
export async function repliesTo(
  connection: Connection,
  ...commands: Args[]
): Promise<readonly unknown[] | null> {
  const outcome = await sendOne(connection, { commands });
  return outcome.kind === 'committed' ? outcome.replies : null;
}

/** Retries until there is a reply. */
export async function insist(
  environment: Environment,
  connection: Connection,
  request: Request,
): Promise<readonly unknown[]> {
  for (; ; await environment.sleep(environment.random.spread(2, 100))) {
    const outcome = await sendOne(connection, request);
    if (outcome.kind === 'committed') return outcome.replies;
  }
}

/** Returns `count` keys, with as many different prefixes as possible. */
export function keysNamed({ random, prefixes }: Environment, name: string, count: number): string[] {
  const shuffled = random.shuffled(prefixes);
  return Array.from({ length: count }, (_, at) => `${shuffled[at % shuffled.length]}${name}:${at}`);
}
