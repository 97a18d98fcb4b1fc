/** `kvorum serve`: one node, from its start to the signal that ends it. */
import { flushCompileCache } from 'node:module';
import type { Logger } from 'pino';

import { withId } from '../server/cluster/auto-id.ts';
import { type Config, type HostPort, unknownVariables, warningsOf } from '../server/config.ts';
import { newLogger } from '../server/log.ts';
import { startServer } from '../server/server.ts';
import { VERSION } from '../server/version.ts';
import { exit, finishFileOperations } from './exit.ts';
import { notifySystemd } from './systemd.ts';
import { note } from './visible.ts';

/**
 * Signals within this time count as one request to stop. A terminal and systemd signal all processes of a
 * group, and npm, which is one of them, passes the signal on as well.
 */
const ONE_WISH_MS = 500;

/** Starts the node and keeps it running. The process ends with 0 after a signal, with 1 after a failure. */
export async function serve(given: Config): Promise<void> {
  const config = await withId(given);
  const log = newLogger(config);
  process.on('uncaughtException', (error) => {
    // The log on disk is all that counts, and it is valid at any moment: stopping here is safe, going on is
    // not.
    log.fatal({ err: error }, `stopping after an unexpected failure: ${error.message}`);
    exit(1);
  });
  for (const warning of [...unknownVariables(process.env), ...warningsOf(config)]) log.warn(warning);

  // Set up before the start, so that a signal ends the start, too.
  const stopAsked = stopSignal(log);
  // Sent by a terminal that closes, and by tools that rotate logs. Redis ignores SIGHUP, too.
  process.on('SIGHUP', () => log.info('SIGHUP changes nothing: the node goes on, SIGTERM stops it'));
  const systemd = notifySystemd(log);
  const starting = startServer(config, undefined, (obstacle) => {
    if (systemd !== null) systemd.obstacle = obstacle;
  });
  const server = await Promise.race([starting, stopAsked]).catch((error: unknown) => fail(log, error));
  if (typeof server === 'string') return end(log, 0);
  // Node writes the cache only at an orderly end, and the start after a crash needs it most.
  flushCompileCache();

  log.info(
    `kvorum ${VERSION} is ready: clients at ${text(server.address)}, HTTP at ${text(server.httpAddress)}, data in ${config.dataDir}, fsync ${config.fsync}, console at ${server.consoleUrl}`,
  );
  log.info(`${await stopAsked}: handing over and stopping; a second signal stops at once`);
  systemd?.stopping();
  await server.stop().catch((error: unknown) => fail(log, error));
  log.info('stopped');
  await finishFileOperations();
  end(log, 0);
}

/** Resolves at the first signal to stop. One that comes later than {@link ONE_WISH_MS} ends the process. */
function stopSignal(log: Logger): Promise<NodeJS.Signals> {
  return new Promise((resolve) => {
    let asked = false;
    let impatient = false;
    const heard = (signal: NodeJS.Signals): void => {
      if (impatient) {
        log.warn(`${signal} again: stopping at once`);
        end(log, 1);
      }
      if (asked) return;
      asked = true;
      resolve(signal);
      // Where the process was busy, timers come before the signals that waited meanwhile, and immediates
      // after them.
      setTimeout(() => setImmediate(() => (impatient = true)), ONE_WISH_MS);
    };
    process.on('SIGTERM', heard).on('SIGINT', heard);
  });
}

function fail(log: Logger, error: unknown): never {
  if (error instanceof Error && !isDefect(error)) note(`kvorum: ${explain(error)}`);
  else log.fatal({ err: error }, 'stopping after an unexpected failure');
  end(log, 1);
}

function end(log: Logger, code: number): never {
  log.flush();
  exit(code);
}

/**
 * A defect of the program needs its stack in the report; a port in use or a damaged file needs a sentence.
 */
function isDefect(error: Error): boolean {
  return (
    error.name === 'InvariantError' ||
    error instanceof TypeError ||
    error instanceof RangeError ||
    error instanceof ReferenceError
  );
}

/** Returns the message with its causes, and a remedy if the operating system's message doesn't show one. */
export function explain(error: Error): string {
  const parts: string[] = [];
  let remedy: string | undefined;
  for (let cause: unknown = error; cause instanceof Error; cause = cause.cause) {
    const { message, code = '' } = cause as NodeJS.ErrnoException;
    if (!parts.some((part) => part.includes(message))) parts.push(message);
    remedy ??= REMEDIES[code];
  }
  return remedy === undefined ? parts.join(': ') : `${parts.join(': ')}; ${remedy}`;
}

const REMEDIES: Readonly<Record<string, string>> = {
  EADDRINUSE: 'another program has the port: stop it, or choose others with --port and --http-port',
  EADDRNOTAVAIL: 'this machine has no such address: correct --host',
  ENOTFOUND: 'nobody knows this name: correct --host',
  EACCES: 'this user may not do that: check the owner of --data-dir, and use ports above 1023',
};

function text({ host, port }: HostPort): string {
  return host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`;
}
