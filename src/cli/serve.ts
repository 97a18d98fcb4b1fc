/** `kvorum serve`: runs one node until a signal stops it. */
import { statSync } from 'node:fs';
import { flushCompileCache } from 'node:module';
import type { Logger } from 'pino';

import { nameOf } from '../resp-client/address.ts';
import { type NodeConfig, withId } from '../server/cluster/auto-id.ts';
import type { ConfigFile } from '../server/config/file.ts';
import { ConfigError } from '../server/config/values.ts';
import type { Config } from '../server/config/config.ts';
import { newLogger } from '../server/logging/log.ts';
import { startServer } from '../server/server.ts';
import { NodeTls } from '../server/tls/node-tls.ts';
import { VERSION } from '../server/version.ts';
import { addressFileToucher, recordAddresses } from '../server/config/address-file.ts';
import { confirmAddresses, unconfirmedAddresses } from '../server/config/image-defaults.ts';
import { warningsOf } from '../server/config/checks.ts';
import { unknownVariables, withVariables } from '../server/config/read.ts';
import { optimizeSooner } from './compiler-flags.ts';
import { exit, finishFileOperations } from './exit.ts';
import { nearestPath } from './nearest-path.ts';
import { rejectRedisData } from './redis-data.ts';
import { acceptFile } from './serve-file.ts';
import { stopSignal } from './stop-signal.ts';
import { notifySystemd } from './systemd.ts';
import { BACKUP_KEY_VARIABLE, CONFIG_VARIABLE, URL_VARIABLE } from './target/defaults.ts';
import { createTemporaryDirectory } from './temporary-directory.ts';
import { noteError } from './visible.ts';

/**
 * Starts the node and keeps it running. The process exits with 0 after a signal, and with 1 after a failure.
 */
export async function serve(given: Config, file?: ConfigFile): Promise<void> {
  const named = await withId(given);
  const log = newLogger(named);
  const config = reviewed(named, file, log);
  process.on('uncaughtException', (error) => {
    // Only the log on disk matters, and it is always valid. So exiting here is safe, and continuing is not.
    log.fatal({ err: error }, `stopping after an unexpected failure: ${error.message}`);
    exit(1);
  });

  // Set up before the node starts, so that a signal also interrupts startup.
  const stopRequested = stopSignal(log);
  // Sent by a terminal that closes, and by tools that rotate logs. Redis ignores SIGHUP, too.
  process.on('SIGHUP', () => log.info('SIGHUP is ignored; use SIGTERM to stop the node'));
  if (config.temporary) createTemporaryDirectory(config.dataDir, log);
  attempt(log, 'the health check will assume the default HTTP port', () =>
    recordAddresses(config, process.env),
  );
  const followsFile = unconfirmedAddresses(file, config.dataDir, process.env).length === 0;
  const systemd = notifySystemd(log);
  const touchAddressFile = addressFileToucher(process.env);
  const starting = startServer(config, undefined, {
    watch(obstacle) {
      if (systemd !== null) systemd.obstacle = obstacle;
    },
    onBusy() {
      systemd?.beat();
      touchAddressFile();
    },
    onLoad: () => optimizeSooner('turbofan'),
  });
  const server = await Promise.race([starting, stopRequested]).catch((error: unknown) => fail(log, error));
  if (typeof server === 'string') return end(log, 0);
  if (followsFile)
    attempt(log, "the next start may use the image's addresses", () =>
      confirmAddresses(config.dataDir, process.env),
    );
  // Node writes its compile cache only on a clean exit, but a restart after a crash needs it most.
  flushCompileCache();
  optimizeSooner('maglev');

  log.info(
    `kvorum ${VERSION} is ready: clients at ${nameOf(server.address)}, HTTP at ${nameOf(server.httpAddress)}, data in ${config.dataDir}, fsync ${config.fsync}, console at ${server.consoleUrl}`,
  );
  log.info(`${await stopRequested}: shutting down gracefully; a second signal stops the node immediately`);
  systemd?.stopping();
  await server.stop().catch((error: unknown) => fail(log, error));
  log.info('stopped');
  await finishFileOperations();
  end(log, 0);
}

/** `--check`: makes the checks of a start that need neither the ports, the log nor other nodes. */
export async function checkSettings(config: Config, file?: ConfigFile): Promise<void> {
  const log = newLogger({ ...config, logLevel: 'info', logFormat: 'text' });
  // Permissions are not checked, because the node may run as another user.
  const nearest = nearestPath(config.dataDir);
  if (!statSync(nearest).isDirectory())
    throw new ConfigError(`--data-dir: ${nearest} is not a directory; choose another path`);
  await NodeTls.open(reviewed(config, file, log), log);
  log.info(file === undefined ? 'the settings are valid' : `${file.path} is valid`);
}

/** Logs the warnings about the settings, and adds what the file declares. */
function reviewed(config: NodeConfig, file: ConfigFile | undefined, log: Logger): NodeConfig {
  rejectRedisData(config.dataDir, file);
  const declarations = file && acceptFile(file, config, log);
  // The other subcommands read these variables.
  const variables = { ...process.env, [URL_VARIABLE]: '', [CONFIG_VARIABLE]: '', [BACKUP_KEY_VARIABLE]: '' };
  for (const warning of unknownVariables(variables)) log.warn(warning);
  for (const warning of warningsOf(config)) log.warn(withVariables(warning));
  return { ...config, file, declarations };
}

/** Writes a file that the node itself does not need, so that a full disk does not stop it. */
function attempt(log: Logger, consequence: string, write: () => void): void {
  try {
    write();
  } catch (error) {
    log.warn(`${consequence}: ${String(error)}`);
  }
}

function fail(log: Logger, error: unknown): never {
  if (error instanceof Error && !isBug(error)) noteError(withVariables(explain(error)));
  else log.fatal({ err: error }, 'stopping after an unexpected failure');
  end(log, 1);
}

function end(log: Logger, code: number): never {
  log.flush();
  exit(code);
}

/**
 * Whether the error is a bug, which is reported with its stack trace. A port in use or a corrupt file needs
 * only a message.
 */
function isBug(error: Error): boolean {
  return (
    error.name === 'InvariantError' ||
    error instanceof TypeError ||
    error instanceof RangeError ||
    error instanceof ReferenceError
  );
}

/** Returns the message with its causes, and adds advice for system errors whose message gives none. */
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
  EADDRINUSE: 'another process is using the port: stop it, or choose others with --port and --http-port',
  EADDRNOTAVAIL: 'this machine has no such address: correct --host',
  ENOTFOUND: "the host name can't be resolved: correct --host",
  EACCES: 'this user does not have permission: check the owner of --data-dir, and use ports above 1023',
};
