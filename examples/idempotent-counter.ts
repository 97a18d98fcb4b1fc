/**
 * Counts each event once. `kv.counter('orders').add()` alone counts once, however often the client has to
 * retry it. If the caller may repeat itself, as a webhook does, the same transaction must record the event's
 * id.
 *
 * Run it as `KV=<URLs of the nodes> node idempotent-counter.ts <event id>`. Without `KV`, it opens `./data`.
 */
import { connect } from 'kvorum/client';

const seen = `{orders}:seen:${process.argv[2]}`;
await using kv = await connect(process.env['KV'] ?? './data');
await kv.transaction(async (tx) => {
  if (await tx.has(seen)) return;
  tx.set(seen, '', { ttl: 24 * 3600_000 });
  await tx.counter('{orders}:count').add();
});
console.log(await kv.get('{orders}:count'));
