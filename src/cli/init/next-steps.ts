/** The commands that remain after `kvorum init`, as in docs/operations/setup.md. */
import { isIP } from 'node:net';
import { join } from 'node:path';
import { isUrl } from '../../backup/location.ts';
import { DEFAULT_FOLDER } from '../options.ts';
import { shellWord } from '../shell-word.ts';
import type { Plan } from './plan.ts';

export type Action = 'create' | 'add' | 'renew' | 'rebuild' | 'generate';

export function remainingCommands(action: Action, dir: string): string[] {
  const folder = dir === DEFAULT_FOLDER ? '' : ` --dir ${shellWord(dir)}`;
  return [
    `kvorum apply${folder}${action === 'create' ? ' --new-cluster' : ''}`,
    `. ${shellWord(join(dir, 'operator/env'))}`,
    'kvorum doctor',
  ];
}

export function adviceFor(action: Action, { nodes }: Plan, backupTo: string): string[] {
  switch (action) {
    case 'generate':
      return [];
    case 'renew':
      return ['The nodes load the new certificates without a restart.'];
    case 'rebuild':
      return [
        'No machine has the key of the CA, so operator/ca.crt has a second CA now. Give that file to all clients and load balancers before you renew certificates, add a node or change an address.',
      ];
    case 'add':
      return adviceOnSize(nodes.length);
    case 'create':
      return [
        isUrl(backupTo)
          ? 'Unless the machines have a role for the bucket, first write AWS_ACCESS_KEY_ID=… and AWS_SECRET_ACCESS_KEY=… into the file operator/kvorum.env.'
          : `Backups go to ${backupTo} on each machine. Unless that is separate storage, they are lost with the machines.`,
        'Run kvorum gateway beside each application, with operator/gateway.env: see docs/guides/gateway.md.',
        ...(nodes.some(({ host }) => isIP(host) === 0 && host.includes('.'))
          ? [
              'HAProxy looks up full host names only in DNS; for /etc/hosts, see docs/operations/load-balancers.md.',
            ]
          : []),
        ...adviceOnSize(nodes.length),
      ];
  }
}

/** For a cluster that encrypts its backups. */
export function adviceOnBackupKey(action: Action, isNew = false): string[] {
  if (action === 'rebuild')
    return [
      'No machine has the key of the backups. Put your copy at operator/backup.key, or else run kvorum init --new-backup-key.',
    ];
  if (isNew)
    return [
      'operator/backup.key has a new key, and no earlier copy of that file will open the next backups. Copy that file to a safe place now, before you run kvorum apply.',
    ];
  return action === 'create'
    ? [
        'Backups are encrypted, and nothing restores them without operator/backup.key. Copy that file to a safe place now.',
      ]
    : [];
}

function adviceOnSize(count: number): string[] {
  if (count === 1) return ['A single node tolerates no failure; three or five are best.'];
  return count % 2 === 0
    ? [`${count} nodes tolerate no more failures than ${count - 1}; three or five are best.`]
    : [];
}
