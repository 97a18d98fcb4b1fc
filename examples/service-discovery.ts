/**
 * Prints all instances of `service-registration.ts` whenever one comes or goes. Renewals cause no events.
 *
 * Run it as `KV=<URLs of the nodes> node service-discovery.ts`. Without `KV`, it opens `./data`.
 */
import { connect } from 'kvorum/client';

await using kv = await connect(process.env['KV'] ?? './data');
await using services = await kv.mirror('services/api/');
for await (const all of services.changes()) console.log([...all.values()].sort().join(' '));
