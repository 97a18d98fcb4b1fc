/** Defines `kvorum gateway` for commander. */
import { Command, Option } from 'commander';
import { URL_VARIABLE } from '../target/defaults.ts';
import { GATEWAY_DEFAULTS } from './defaults.ts';
import type { GatewayFlags } from './run.ts';

export function gatewayCommand(): Command {
  return new Command('gateway')
    .description(
      'Give Redis clients an address that does not fail with a node. Run it beside the application: when a node is lost, its clients see a pause, and each request runs once.',
    )
    .addOption(
      new Option(
        '--url <addresses>',
        'client ports of some nodes, such as rediss://n1:6380,n2:6380; the gateway learns the others',
      )
        .env(URL_VARIABLE)
        .makeOptionMandatory(),
    )
    .addOption(
      new Option('--tls-ca <file>', 'CA of the nodes; read again when it changes').env('KVORUM_TLS_CA'),
    )
    .option('--tls-cert <file>', 'certificate for nodes that require one of their clients; it logs nobody in')
    .option('--tls-key <file>', 'key of --tls-cert')
    .option(
      '--host <address>',
      'address for clients; any but loopback needs --listen-cert or --insecure',
      '127.0.0.1',
    )
    .option('--port <port>', 'port for clients; 0 picks a free one', '6379')
    .option('--socket <path>', 'Unix socket for clients, instead of --host and --port')
    .option(
      '--listen-cert <file>',
      'certificate for clients, who must then use TLS; read again when it changes',
    )
    .option('--listen-key <file>', 'key of --listen-cert')
    .option('--insecure', 'accept clients of other machines without TLS')
    .option('--http-host <address>', 'address for /readyz, /healthz and /metrics', '127.0.0.1')
    .option('--http-port <port>', 'port for these (default: --port plus 1000; none with --socket)')
    .option(
      '--wait <duration>',
      'how long a client waits for a leader before it is closed',
      `${GATEWAY_DEFAULTS.waitMs / 1000}s`,
    )
    .option('--max-clients <count>', 'number of connections', `${GATEWAY_DEFAULTS.clientsMax}`)
    .option(
      '--max-buffers <size>',
      'memory for the requests and replies of all clients',
      `${GATEWAY_DEFAULTS.bufferBytesMax / 2 ** 20}mb`,
    )
    .addOption(
      new Option('--log-level <level>', 'least severe lines to log')
        .choices(['debug', 'info', 'warn', 'error', 'silent'])
        .default('info'),
    )
    .addOption(
      new Option('--log-format <format>', 'auto: text on a terminal, otherwise JSON')
        .choices(['auto', 'text', 'json'])
        .default('auto'),
    )
    .action(async (flags: GatewayFlags) => {
      const { runGateway } = await import('./run.ts');
      await runGateway(flags);
    });
}
