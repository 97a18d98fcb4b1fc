/** The options of `kvorum init`. */
import { Command, Option } from 'commander';
import { jsonOption } from '../options.ts';
import type { InitFlags } from './init.ts';

export function initCommand(): Command {
  const ofNewCluster = (flags: string, description: string, value: string): Option =>
    new Option(flags, description).default(value).conflicts(['add', 'renew']);
  return new Command('init')
    .description(
      'Write the files for a secure cluster on your machines. Each node gets a folder with its settings, secrets, certificate and systemd unit. No machine is contacted, and no secret is overwritten. Needs openssl.',
    )
    .argument('[addresses...]', 'the IP address or host name of each machine')
    .option('--dir <path>', 'directory for the folders of the nodes and the operator', 'cluster')
    .addOption(ofNewCluster('--port <port>', 'client port; the HTTP port is 1000 higher', '6380'))
    .addOption(
      ofNewCluster(
        '--backup-to <place>',
        'directory on the machines, or s3://bucket/prefix',
        '/var/backups/kvorum',
      ),
    )
    .addOption(
      new Option(
        '--tls-name <name>',
        'a further name or address for all certificates, such as that of a load balancer; can be repeated',
      )
        .argParser((name, earlier: readonly string[] | undefined) => [...(earlier ?? []), name])
        .conflicts('add'),
    )
    .option('--add', 'add the machines to the cluster in --dir')
    .addOption(new Option('--renew', 'issue new certificates for all nodes in --dir').conflicts('add'))
    .addOption(jsonOption())
    .action(async (addresses: string[], flags: InitFlags) => {
      const { init } = await import('./init.ts');
      await init(addresses, flags);
    });
}
