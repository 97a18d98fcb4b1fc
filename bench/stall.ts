/** Measures how long a server is unresponsive. */
import { setTimeout as sleep } from 'node:timers/promises';
import { RespClient } from '../test/support/resp-client.ts';
import type { Running } from './systems.ts';

const PING_INTERVAL_MS = 2;

/** Returns the longest time in ms that a PING on a separate connection takes while `work` runs. */
export async function longestStall({ leader }: Running, work: () => Promise<unknown>): Promise<number> {
  const client = await RespClient.connect(leader);
  const state = { working: true, longestMs: 0 };
  const probe = async (): Promise<void> => {
    while (state.working) {
      const sentAt = performance.now();
      await client.call('PING');
      state.longestMs = Math.max(state.longestMs, performance.now() - sentAt);
      await sleep(PING_INTERVAL_MS);
    }
  };
  await Promise.all([probe(), work().finally(() => (state.working = false))]).finally(() => client.close());
  return state.longestMs;
}
