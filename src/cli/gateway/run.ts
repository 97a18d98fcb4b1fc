/** `kvorum gateway`: runs a gateway until a signal stops it. */
import { once } from 'node:events';
import { lstat, unlink } from 'node:fs/promises';
import { type AddressInfo, connect, createServer, type ListenOptions, type Server } from 'node:net';
import { createServer as createTlsServer, type SecureContextOptions } from 'node:tls';
import type { Logger } from 'pino';
import { CliError } from '../../common/cli-error.ts';
import { messageOf } from '../../common/errors.ts';
import { Gateway } from '../../gateway/gateway.ts';
import { probeServer } from '../../gateway/probes.ts';
import { type Address, distinct, nameOf, type Secure } from '../../resp-client/address.ts';
import { isLoopback, PORT_MAX } from '../../server/addresses.ts';
import type { Config } from '../../server/config/config.ts';
import { readDuration, readFlag, size, wholeNumber } from '../../server/config/values.ts';
import { newLogger } from '../../server/logging/log.ts';
import { versionOfFiles } from '../../server/tls/files.ts';
import { VERSION } from '../../server/version.ts';
import { optimizeSooner } from '../compiler-flags.ts';
import { exit } from '../exit.ts';
import { stopSignal } from '../stop-signal.ts';
import { notifySystemd } from '../systemd.ts';
import { handshakeWith, tlsOptionsOf } from '../target/tls.ts';
import { readUrls } from '../target/urls.ts';

const HTTP_PORT_OFFSET = 1000;
const RELOAD_MS = 2000;
const BUFFER_BYTES_MIN: number = 8 * 2 ** 20;
/** Requests are kept on the heap, which must have room for them. */
const BUFFER_BYTES_MAX: number = 2 * 2 ** 30;
const HANDSHAKE_MS_MAX = 10_000;
const BACKLOG = 4096;

export interface GatewayFlags extends Pick<Config, 'logLevel' | 'logFormat'> {
  readonly url: string;
  readonly tlsCa?: string;
  readonly tlsCert?: string;
  readonly tlsKey?: string;
  readonly host: string;
  readonly port: string;
  readonly socket?: string;
  readonly listenCert?: string;
  readonly listenKey?: string;
  readonly insecure?: true;
  readonly httpHost: string;
  readonly httpPort?: string;
  readonly wait: string;
  readonly maxClients: string;
  readonly maxBuffers: string;
}

export async function runGateway(flags: GatewayFlags): Promise<void> {
  const { host, socket } = flags;
  const port = readFlag('--port', flags.port, wholeNumber(0, PORT_MAX));
  const httpPort = httpPortOf(flags, port);
  if (socket === undefined && !isLoopback(host) && flags.listenCert === undefined && flags.insecure !== true)
    throw new CliError(
      `--host: other machines can reach ${host}, and would send their passwords in the clear; specify --listen-cert and --listen-key, or --insecure for a private network`,
    );
  const limits = {
    waitMs: readFlag('--wait', flags.wait, readDuration),
    clientsMax: readFlag('--max-clients', flags.maxClients, wholeNumber(1, 1_000_000)),
    bufferBytesMax: readFlag('--max-buffers', flags.maxBuffers, size(BUFFER_BYTES_MIN, BUFFER_BYTES_MAX)),
  };
  const logger = newLogger({ ...flags, id: 'gateway' });
  const stopRequested = stopSignal(logger);
  process.on('SIGHUP', () => logger.info('SIGHUP is ignored; use SIGTERM to stop the gateway'));
  const gateway = new Gateway({ ...limits, nodes: await nodesOf(flags, logger), logger });
  const probes = probeServer(gateway);
  let server: Server | undefined;
  try {
    await Promise.race([gateway.cluster.checked, stopRequested]);
    server = await clientServer(flags, gateway, logger);
    if (socket !== undefined) await removeDeadSocket(socket);
    const address = await listen(
      server,
      socket === undefined ? { host, port } : { path: socket, writableAll: true },
      '--port',
    );
    const http =
      httpPort === null
        ? ''
        : `, HTTP at ${await listen(probes, { host: flags.httpHost, port: httpPort }, '--http-port')}`;
    for (const each of [server, probes])
      each.on('error', (error) => logger.warn(`cannot accept a connection: ${error.message}`));
    // An application may start before its cluster, so systemd must not wait for a leader.
    optimizeSooner('maglev');
    server.once('connection', () => optimizeSooner('turbofan'));
    const systemd = notifySystemd(logger);
    if (systemd !== null) systemd.obstacle = () => null;
    logger.info(`kvorum ${VERSION} gateway is listening: clients at ${address}${http}`);
    logger.info(
      `${await stopRequested}: shutting down gracefully; a second signal stops the gateway immediately`,
    );
    systemd?.stopping();
  } finally {
    server?.close();
    await gateway.stop();
    probes.close();
  }
  logger.info('stopped');
  logger.flush();
  exit(0);
}

function httpPortOf({ httpPort, socket }: GatewayFlags, port: number): number | null {
  if (httpPort !== undefined) return readFlag('--http-port', httpPort, wholeNumber(0, PORT_MAX));
  if (socket !== undefined) return null;
  return port === 0 || port + HTTP_PORT_OFFSET > PORT_MAX ? 0 : port + HTTP_PORT_OFFSET;
}

async function nodesOf(flags: GatewayFlags, logger: Logger): Promise<Address[]> {
  const { nodes, database, user, password } = readUrls('--url', [flags.url]);
  if (nodes.some(({ kind }) => kind === 'http'))
    throw new CliError('--url: a gateway needs the client ports of the nodes; use redis:// or rediss://');
  if (database !== undefined)
    throw new CliError(
      `--url: a gateway selects no database; move /${database} to the URL of the application`,
    );
  if ((user ?? password) !== undefined)
    throw new CliError(
      '--url: a gateway has no login; move the user and password to the URL of the application',
    );
  const { tlsCa = null, tlsCert = null, tlsKey = null } = flags;
  let secure: Secure | null = null;
  if (nodes.some(({ isSecure }) => isSecure) || (tlsCa ?? tlsCert ?? tlsKey) !== null) {
    let handshake: Secure;
    const load = (options: SecureContextOptions): void => void (handshake = handshakeWith(options));
    await watchTlsFiles({ tlsCa, tlsCert, tlsKey }, '--tls', load, logger);
    secure = (socket, host, msMax) => handshake(socket, host, msMax);
  }
  return distinct(nodes.map(({ host, port }) => ({ host, port, secure })));
}

async function clientServer(flags: GatewayFlags, gateway: Gateway, logger: Logger): Promise<Server> {
  const { listenCert: tlsCert = null, listenKey: tlsKey = null } = flags;
  if ((tlsCert ?? tlsKey) === null)
    return createServer({ allowHalfOpen: true }, (socket) => gateway.accept(socket));
  const server = createTlsServer({ allowHalfOpen: true, handshakeTimeout: HANDSHAKE_MS_MAX }, (socket) =>
    gateway.accept(socket),
  );
  // Node leaves a half-open socket open, as after a health check.
  server.on('tlsClientError', (_error, socket) => socket.destroy());
  const load = (options: SecureContextOptions): void => server.setSecureContext(options);
  await watchTlsFiles({ tlsCa: null, tlsCert, tlsKey }, '--listen', load, logger);
  return server;
}

/** Loads the files now, and whenever they change. A later failure keeps the previous ones in use. */
async function watchTlsFiles(
  files: Parameters<typeof tlsOptionsOf>[0],
  prefix: string,
  load: (options: SecureContextOptions) => void,
  logger: Logger,
): Promise<void> {
  const paths = Object.values(files).filter((path) => path !== null);
  let loaded = await versionOfFiles(paths);
  load(await tlsOptionsOf(files, prefix));
  const reload = async (): Promise<void> => {
    const version = await versionOfFiles(paths);
    if (version === loaded) return;
    loaded = version;
    load(await tlsOptionsOf(files, prefix));
    logger.info(`reloaded ${paths.join(', ')}`);
  };
  const warn = (error: unknown): void => logger.warn(`${messageOf(error)}; the previous files stay in use`);
  setInterval(() => void reload().catch(warn), RELOAD_MS).unref();
}

/** A gateway that was killed has left its socket file. */
async function removeDeadSocket(path: string): Promise<void> {
  if ((await lstat(path).catch(() => null))?.isSocket() !== true) return;
  const probe = connect(path);
  const error = await once(probe, 'connect').then(
    () => null,
    (failure: NodeJS.ErrnoException) => failure,
  );
  probe.destroy();
  if (error?.code === 'ECONNREFUSED') await unlink(path);
}

/** Returns the bound address. */
async function listen(server: Server, options: ListenOptions, flag: string): Promise<string> {
  await once(server.listen({ ...options, backlog: BACKLOG }), 'listening').catch((error: unknown) => {
    throw new CliError(
      `${messageOf(error)}; choose another ${options.path === undefined ? flag : '--socket'}`,
    );
  });
  return options.path ?? nameOf({ host: options.host ?? '', port: (server.address() as AddressInfo).port });
}
