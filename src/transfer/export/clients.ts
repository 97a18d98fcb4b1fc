/** The clients of the Redis that an export writes to. A server that forbids CLIENT seems to have none. */
import type { RedisNode } from '../redis/node.ts';
import type { Redis } from '../redis/redis.ts';

const EXPORT_NAME = 'kvorum-export';
const NAMED_MAX = 10;

/** The fields of a line of CLIENT LIST. */
type Client = ReadonlyMap<string, string>;

async function clientsOf(node: RedisNode): Promise<Client[]> {
  const list = await node.tryCall('CLIENT', 'LIST', 'TYPE', 'normal');
  return (typeof list === 'string' ? list.trim().split('\n') : []).map(
    (line) => new Map(line.split(' ').map((field) => field.split('=', 2) as [string, string])),
  );
}

/** Returns some addresses of the clients of applications; an empty text if there are none. */
export async function applicationsAt(redis: Redis, which: 'all' | 'blocked'): Promise<string> {
  return (await redis.each(clientsOf))
    .flat()
    .filter((client) => client.get('name') !== EXPORT_NAME && !client.get('name')?.startsWith('sentinel-'))
    .filter((client) => which === 'all' || client.get('flags')?.includes('b'))
    .slice(0, NAMED_MAX)
    .map((client) => client.get('addr'))
    .join(', ');
}

/** Disconnects earlier exports, whose delayed writes would be stale. */
export async function replaceEarlierExports(redis: Redis): Promise<void> {
  await redis.each(async (node) => {
    for (const client of await clientsOf(node))
      if (client.get('name') === EXPORT_NAME)
        await node.tryCall('CLIENT', 'KILL', 'ID', client.get('id') ?? '');
    await node.tryCall('CLIENT', 'SETNAME', EXPORT_NAME);
  });
}
