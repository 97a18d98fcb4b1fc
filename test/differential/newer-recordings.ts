/**
 * Recorded replies and keyspace events of newer servers, for the groups of `newer.ts`. After a change there:
 *
 *   node test/differential/newer-recordings.ts <redis-server of 8.6> <of 8.8> <valkey-server of 9.1>
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createClient } from 'redis';
import { commandOf, type Group, Source } from './group.ts';
import { NEWER } from './newer.ts';
import { RedisServer } from './redis-server.ts';

const ROUNDS = 6;
const STEPS_PER_ROUND = 120;

interface Recording {
  readonly replies: readonly string[];
  /** `<event> <key>`. */
  readonly events: readonly string[];
}

/** Returns the same commands at every call. */
export function commandsFor(group: Group, seed: number): string[][] {
  const source = new Source(seed);
  const step = (): string[][] =>
    group.scenes !== undefined && source.chance(0.03)
      ? source.pick(group.scenes)(source)
      : [commandOf(group, source)];
  const round = (): string[][] => [['FLUSHALL'], ...Array.from({ length: STEPS_PER_ROUND }, step).flat()];
  return Array.from({ length: ROUNDS }, round).flat();
}

function fileOf({ name }: Group, protocol: 2 | 3): string {
  return join(import.meta.dirname, `../fixtures/newer/${name}-resp${protocol}.jsonl`);
}

export function readRecording(group: Group, protocol: 2 | 3): Recording {
  return JSON.parse(readFileSync(fileOf(group, protocol), 'utf8')) as Recording;
}

async function record(program: string, group: Group, protocol: 2 | 3): Promise<void> {
  await using server = await RedisServer.start(['--notify-keyspace-events', 'EA'], null, program);
  const events: string[] = [];
  const subscriber = await createClient({ url: `unix://${server.path}` }).connect();
  const note = (key: Buffer, channel: Buffer): void => {
    events.push(`${channel.toString().split(':')[1]} ${key.toString('latin1')}`);
  };
  await subscriber.pSubscribe('*', note, true);
  const link = await server.connect(protocol);
  const replies = await link.sendRaw(commandsFor(group, protocol));
  await subscriber.ping();
  subscriber.destroy();
  link.close();
  writeFileSync(fileOf(group, protocol), `${JSON.stringify({ replies, events })}\n`);
}

if (import.meta.main) {
  const [, , redis, redis88, valkey] = process.argv;
  if (redis === undefined || redis88 === undefined || valkey === undefined)
    throw new Error('pass the paths of Redis 8.6, Redis 8.8 and Valkey');
  for (const protocol of [2, 3] as const) {
    for (const group of NEWER.redis) await record(redis, group, protocol);
    for (const group of NEWER.redis88) await record(redis88, group, protocol);
    for (const group of NEWER.valkey) await record(valkey, group, protocol);
  }
}
