/** The commands that remain after `kvorum init`, as in docs/operations/setup.md. */
import { join } from 'node:path';
import { isUrl } from '../../backup/location.ts';
import { inUrl } from '../../server/addresses.ts';
import type { Machine, Plan } from './plan.ts';
import { shellWord } from './templates.ts';

export type Action = 'create' | 'add' | 'renew';

export function remainingCommands(action: Action, dir: string, nodes: readonly Machine[]): string[] {
  const archive = action === 'renew' ? '' : ' kvorum-*.tar.gz';
  const flag = action === 'create' ? ' --new-cluster' : '';
  return [
    ...nodes.map(
      ({ name, host }) => `scp -r ${shellWord(join(dir, name))}${archive} ${shellWord(`${inUrl(host)}:`)}`,
    ),
    ...nodes.map(({ name, host }) => `ssh -t ${host} sudo sh ${name}/install.sh${flag}${archive}`),
    `. ${shellWord(join(dir, 'operator/env'))}`,
    'kvorum doctor',
  ];
}

export function adviceFor(action: Action, { nodes, backupTo }: Plan): string[] {
  if (action === 'renew') return ['The nodes load the new certificates without a restart.'];
  const advice = [
    'Leave out the archive if kvorum is already installed on the machines.',
    isUrl(backupTo)
      ? "Before you copy a node's folder, write AWS_ACCESS_KEY_ID=… and AWS_SECRET_ACCESS_KEY=… into a file kvorum.env in it."
      : `Backups go to ${backupTo} on each machine. Unless that is separate storage, they are lost with the machines.`,
  ];
  if (action === 'add') advice.push('Give your load balancer the new operator/haproxy.cfg.');
  if (nodes.length === 1) advice.push('A single node tolerates no failure; three or five are best.');
  if (nodes.length % 2 === 0)
    advice.push(
      `${nodes.length} nodes tolerate no more failures than ${nodes.length - 1}; three or five are best.`,
    );
  return advice;
}
