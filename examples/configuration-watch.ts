/**
 * Prints the configuration under `config/` whenever it changes. A mirror is a `Map` that keeps its last state
 * during an outage, and omits values that are not valid JSON.
 *
 * Run it as `KV=<URLs of the nodes> node configuration-watch.ts`. Without `KV`, it opens `./data`.
 */
import { connect } from 'kvorum/client';

await using kv = await connect(process.env['KV'] ?? './data');
await using config = await kv.view({ prefix: 'config/', encoding: 'json' }).mirror('');
for await (const current of config.changes()) console.log(JSON.stringify(Object.fromEntries(current)));
