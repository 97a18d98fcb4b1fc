/**
 * `node bench/prefix-deletion.ts [keys]`: deletes a million keys by their prefix on one node, and reports how
 * long that takes and how long it delays another client.
 */
import { Cluster } from '../test/integration/cluster.ts';
import { setTimeout as sleep } from 'node:timers/promises';
import { setup } from '../test/support/build.ts';
import { RespClient } from '../test/support/resp-client.ts';

const KEYS_PER_WRITE = 1000;
const TIMEOUT_MS = 280_000;
const keys = Number(process.argv[2] ?? 1e6);

await setup();
const cluster = await Cluster.start(1);
try {
  const node = await cluster.leader();
  const client = await RespClient.connect(node);
  for (let at = 0; at < keys; at += KEYS_PER_WRITE) {
    const pairs = Array.from({ length: KEYS_PER_WRITE }, (_, each) => [
      `doomed:${at + each}`,
      'v'.repeat(100),
    ]);
    await client.send([['MSET', ...pairs.flat()]]);
  }
  const start = performance.now();
  const state = { isDeleting: true };
  const deletion = cluster
    .request(node, 'DELETE /v1/kv?prefix=doomed:', undefined, TIMEOUT_MS)
    .finally(() => (state.isDeleting = false));
  const delays: number[] = [];
  while (state.isDeleting) {
    const sentAt = performance.now();
    await client.send([['GET', 'other']]);
    delays.push(performance.now() - sentAt);
    await sleep(1);
  }
  console.log(`${await (await deletion).text()} in ${((performance.now() - start) / 1000).toFixed(1)} s`);
  delays.sort((one, other) => one - other);
  const at = (share: number): string => (delays.at(Math.floor(share * (delays.length - 1))) ?? 0).toFixed(1);
  console.log(`GET meanwhile: p50 ${at(0.5)} ms, p99 ${at(0.99)} ms, max ${at(1)} ms`);
  client.close();
} finally {
  await cluster.destroy();
}
