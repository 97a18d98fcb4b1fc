/**
 * An application that runs as a service of the compose file, and uses ioredis with its defaults. It writes
 * until stdin ends and for a little longer, and then reads every key back. Any failed command ends it.
 */
import { Redis } from 'ioredis';

const WRITES_MIN = 20;
const url = new URL(process.env['REDIS_URL']!);

/** Starts at the given node, so that one client is at the leader, and reconnects to the shared name. */
async function connectAt(node: string): Promise<Redis> {
  const client = new Redis(url.href.replace(`@${url.hostname}`, `@${node}`)).on('error', () => {});
  await client.ping();
  client.options.host = url.hostname;
  return client;
}

const clients = await Promise.all(['n1', 'n2', 'n3'].map(connectAt));
const acknowledged: string[] = [];
let next = 0;

async function write(client: Redis): Promise<void> {
  for (let count = 0; count < WRITES_MIN; count += 1) {
    const key = `application:${next++}`;
    await client.set(key, key);
    acknowledged.push(key);
  }
}

await Promise.all(clients.map(write));
console.log('writing');
process.stdin.resume();
await Promise.all(
  clients.map(async (client) => {
    while (!process.stdin.readableEnded) await write(client);
    await write(client);
  }),
);
const values = await clients[0]!.mget(acknowledged);
console.log(`lost: ${acknowledged.filter((key, at) => values[at] !== key).length}`);
for (const client of clients) client.disconnect();
