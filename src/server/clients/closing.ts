/**
 * Closes the connections of a node in such an order that its subscribers get every message that it has
 * acknowledged:
 *
 * 1. No connection starts another request. Those without subscriptions close when they have their replies.
 * 2. The requests in progress finish, also those that came over HTTP.
 * 3. The node receives their messages. The replies of a follower can be ahead of its log, and the messages of
 *    another shard arrive separately.
 * 4. The subscribers get no further messages, and close when the earlier ones are sent.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { systemClock } from '../clock.ts';
import { drain } from '../sockets/drain.ts';
import { LEADER_CHECK_MS } from '../engine/engine.ts';
import { awaitReadRound } from '../engine/read-round.ts';
import type { Connection } from './connection.ts';

/** Short, because what publishers send to another node meanwhile has to find the subscribers there. */
const CHECK_MS = 2;
/** Limits step 3, in which the other nodes may be stopping too. */
const CATCH_UP_MS_MAX = 1000;

export interface HttpWrites {
  readonly hasWrites: boolean;
  abortWrites(): void;
}

export interface ClosingOptions {
  /** A time of the monotonic clock, at which step 2 ends. */
  readonly deadline: number;
  /** Whether requests that outlast the deadline lose their replies. */
  readonly isStopping: boolean;
  readonly http?: HttpWrites | undefined;
}

/** Resolves when all connections are closing. */
export async function closeInOrder(
  port: Connection['port'],
  connections: readonly Connection[],
  { deadline, isStopping, http }: ClosingOptions,
): Promise<void> {
  const subscribers = new Set(connections.filter(maySubscribe));
  for (const connection of connections)
    if (subscribers.has(connection)) connection.ignoresInput = true;
    else connection.quit();
  if (subscribers.size === 0) return;
  let running = connections;
  const requests = {
    isEmpty: () => (running = running.filter(isRunning)).length === 0 && http?.hasWrites !== true,
    progress: () => readingProgress(running.filter(({ listens }) => !listens)),
    checkMs: CHECK_MS,
  };
  await drain(requests, systemClock, deadline);
  // A request that is still running must not be acknowledged after the subscribers have left.
  if (isStopping) for (const connection of running) connection.disconnect();
  http?.abortWrites();
  const until = systemClock.monotonic() + CATCH_UP_MS_MAX;
  await Promise.race([receiveMessages(port, until), sleep(CATCH_UP_MS_MAX, undefined, { ref: false })]);
  for (const subscriber of subscribers) {
    port.endSubscriptions(subscriber);
    subscriber.quit();
  }
}

/**
 * Whether a stop waits for as long as the client reads. Messages and the output of MONITOR are not worth
 * that, because a stopping node rejects all other clients. A subscriber may have replies to writes among
 * them.
 */
export function extendsStop({ listens, monitors, pipeline }: Connection): boolean {
  return !monitors && (!listens || pipeline.hasWritten);
}

/** Changes while one of the clients reads, or may be reading from the buffers of the network. */
export function readingProgress(connections: readonly Connection[]): number {
  return connections.reduce((sum, { progress, readingMs }) => sum + progress - readingMs, 0);
}

/** The command that waits for its turn may be SUBSCRIBE. */
function maySubscribe({ listens, backPressure }: Connection): boolean {
  return listens || backPressure.holdsCommand;
}

/** A subscriber that is blocked stays so until it is closed. */
function isRunning({ closed, closing, pipeline, keyWait, backPressure }: Connection): boolean {
  const isBlocked = (keyWait.waiter !== null && !closing) || backPressure.replicaWait !== null;
  return !closed && !pipeline.idle && !isBlocked;
}

async function receiveMessages({ engine, shards }: Connection['port'], until: number): Promise<void> {
  if (shards?.isSharded === true) {
    // A transaction across shards is acknowledged before all of them have applied it.
    await shards.transactions.drain();
    await new Promise((resolve) => shards.messageBarrier.wait(resolve));
  }
  while (engine.freshness === 'current' && !(await awaitReadRound(engine)) && systemClock.monotonic() < until)
    await sleep(LEADER_CHECK_MS);
}
