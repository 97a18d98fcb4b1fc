/** ReadIndex rounds and log entries for callers that have no request of their own. */
import { setTimeout as sleep } from 'node:timers/promises';
import { type Engine, LEADER_CHECK_MS, LEADER_WAIT_MS } from './engine.ts';
import { type Client, type Lane, NODE_CLIENT, type Proof } from './request.ts';

/**
 * Sends a request without a command through a lane. `done` is called in its turn, or with false if it was
 * rejected. In the `read` lane, this node has then applied everything acknowledged before the call, and the
 * initial users of a new cluster.
 */
export function submitNoop(
  engine: Pick<Engine, 'submit' | 'lacksInitialCalls'>,
  lane: Lane,
  done: (ok: boolean) => void,
  proof: Proof = 'round',
): void {
  const client: Client = {
    ...NODE_CLIENT,
    complete: (_request, { kind }) => done(kind === 'replied' && engine.lacksInitialCalls !== true),
  };
  engine.submit(lane, { kind: 'text', client, write() {}, proof });
}

/** Resolves to true when this node has applied everything acknowledged so far; false without a leader. */
export function awaitReadRound(engine: Pick<Engine, 'submit'>, proof?: Proof): Promise<boolean> {
  return new Promise((resolve) => submitNoop(engine, 'read', resolve, proof));
}

/**
 * Waits until this node has applied everything acknowledged so far on any node, including ACL changes.
 * Returns false if there was no leader for longer than an election takes.
 */
export async function upToDate(engine: Pick<Engine, 'submit' | 'caughtUp'>, proof?: Proof): Promise<boolean> {
  const until = performance.now() + LEADER_WAIT_MS;
  // The round by which the node itself catches up may end later than this one.
  while (!(await awaitReadRound(engine, proof)) || !engine.caughtUp) {
    if (performance.now() > until) return false;
    await sleep(LEADER_CHECK_MS, undefined, { ref: false });
  }
  return true;
}
