/** The options of `kvorum init`. */
import { Command, Option } from 'commander';
import { DEFAULT_FOLDER, jsonOption } from '../options.ts';
import type { InitFlags } from './init.ts';

export function initCommand(): Command {
  const ofNewCluster = (flags: string, description: string, value: string): Option =>
    new Option(flags, description).default(value).conflicts(['add', 'renew', 'rebuild']);
  return new Command('init')
    .description(
      "Write the files for a secure cluster on your machines. You edit those in the folder operator, and kvorum apply installs them. Without addresses, only generates the nodes' folders again. Needs openssl.",
    )
    .argument('[addresses...]', 'the IP address or host name of each machine')
    .option('--dir <path>', 'directory for the folders of the nodes and the operator', DEFAULT_FOLDER)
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
    .addOption(
      new Option(
        '--rebuild',
        'recreate a lost --dir from the machine at the address and its peers, with ssh',
      ).conflicts(['add', 'renew']),
    )
    .addOption(
      new Option(
        '--new-backup-key',
        'encrypt all further backups of the cluster in --dir with a new key; operator/backup.key keeps the earlier keys',
      ).conflicts(['add', 'renew', 'rebuild']),
    )
    .addOption(jsonOption())
    .action(async (addresses: string[], flags: InitFlags, command: Command) => {
      const { init } = await import('./init.ts');
      const setsUp = ['port', 'backupTo'].some((name) => command.getOptionValueSource(name) === 'cli');
      await init(addresses, flags, setsUp);
    });
}
