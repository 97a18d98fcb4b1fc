/** Measures how long requests delay another client. */
import { setTimeout as sleep } from 'node:timers/promises';
import { RespClient } from '../../support/resp-client.ts';
import type { Request } from './data.ts';
import { BYSTANDER_KEY } from './fixture.ts';
import type { Nodes } from './nodes.ts';

/** Keeps the bystander's own requests a small part of the CPU time. */
const PAUSE_MS = 10;

/** Times are CPU time: see `Nodes.stopwatch`. */
export interface Measurement {
  readonly ms: number;
  /** The longest wait of the bystander. */
  readonly delayMs: number;
  /** The last error near the end of the replies, if any. */
  readonly error: string | undefined;
  /** The length of the replies. */
  readonly bytes: number;
}

/** Sends the requests on one connection, while another one keeps sending SET. */
export async function measure(nodes: Nodes, requests: readonly Request[]): Promise<Measurement> {
  let bystander = await RespClient.connect(nodes.entry);
  // The node has accepted the connection once it replies.
  await bystander.call('PING');
  const elapsed = nodes.stopwatch();
  const run = { isOver: false, ms: 0 };
  const sent = nodes.send(requests).finally(() => Object.assign(run, { isOver: true, ms: elapsed() }));
  let delayMs = 0;
  try {
    while (!run.isOver) {
      await Promise.race([sleep(PAUSE_MS), sent]);
      if (bystander.closed) bystander = await RespClient.connect(nodes.entry);
      const waited = nodes.stopwatch();
      // A request such as CLIENT KILL may close the connection.
      await bystander.call('SET', BYSTANDER_KEY, '1').catch(() => nodes.check());
      delayMs = Math.max(delayMs, waited());
    }
  } finally {
    bystander.close();
  }
  const { error, bytes } = await sent;
  return { ms: run.ms, delayMs, error, bytes };
}
