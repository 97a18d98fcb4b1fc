/** Takes the clients of a channel through an event on one Redis server, for comparison. */
import { spawnSync } from 'node:child_process';
import { tmpdir } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import { freePort } from '../../../support/ports.ts';
import { Program } from '../../../support/processes.ts';
import { Channel } from './channel.ts';
import { STALL_MS } from './events.ts';
import { accountMessages } from './message-accounting.ts';

const PROGRAM = 'redis-server';
const SIGNALS: Readonly<Record<string, NodeJS.Signals>> = {
  kill: 'SIGKILL',
  restart: 'SIGTERM',
  stall: 'SIGSTOP',
};
/** How long the clients run before and after the event. */
const RUN_MS = 500;

/** Resolves to the most messages that a subscriber has missed; null without Redis or a comparable event. */
export async function missedAtRedis(event: string): Promise<number | null> {
  const signal = SIGNALS[event];
  if (signal === undefined || spawnSync(PROGRAM, ['--version']).status !== 0) return null;
  const port = await freePort();
  const args = ['--port', `${port}`, '--bind', '127.0.0.1', '--save', '', '--dbfilename', `none-${port}`];
  const start = () => new Program(PROGRAM, args, { cwd: tmpdir() });
  const channel = new Channel({ all: Array.from({ length: 3 }, () => ({ id: 'Redis', port })) }, 'news');
  let redis = start();
  try {
    await channel.start();
    await sleep(RUN_MS);
    if (signal === 'SIGSTOP') {
      redis.child.kill(signal);
      await sleep(STALL_MS);
      redis.child.kill('SIGCONT');
    } else {
      await redis.stop(signal);
      redis = start();
    }
    await redis.prints('Ready to accept');
    await sleep(RUN_MS);
    await channel.finish();
  } finally {
    await redis.stop();
  }
  return accountMessages(channel.history, null).missed;
}
