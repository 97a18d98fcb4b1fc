/** The remedies of alarms for a node from `kvorum init`, whose operator edits a folder instead of flags. */
import { withNodeNames } from '../reports/node-name.ts';
import type { Alarm, NodeStatus } from '../reports/status.ts';

const ADDRESSES = 'correct operator/cluster.json if an address has changed, and run kvorum apply';
const SETTINGS = 'put what you want to keep into operator/kvorum.conf, and run kvorum apply';
const MEMORY =
  'delete keys, or raise memory and any maxmemory in operator/kvorum.conf and run kvorum apply; only for a cache, set maxmemory-policy instead';
const REPLACE = 'stop it, move its data directory away, and run kvorum apply';

const REMEDIES: Readonly<Record<string, string>> = {
  removed: `disable its service; to add the node again, ${REPLACE}`,
  'no-leader': `start or reconnect the machines that do not respond; ${ADDRESSES}. If all respond, raise heartbeat. If a majority is lost permanently, see docs/operations/recovery.md`,
  'memory-full': MEMORY,
  'memory-nearly-full': MEMORY,
  'different-data': `find the node that differs from the others with kvorum status --digest, ${REPLACE}`,
  'certificate-expiring': 'run kvorum init --renew, and then kvorum apply',
  'file-invalid': SETTINGS,
  'restart-needed': SETTINGS,
  'file-differs':
    'put what you want to keep into operator/kvorum.conf or users.acl, and run kvorum apply; --prune removes the rest, such as an old password',
  'settings-differ': SETTINGS,
  'address-outdated': ADDRESSES,
  'member-silent': `check its machine, the network, and systemctl status kvorum there. To start or replace it, ${ADDRESSES}`,
  'upgrade-under-way': 'run kvorum apply --release with the archive of this release',
  'upgrade-to-finalize':
    'when no node has to return to the previous release any more, run kvorum apply --finalize',
};

export function withApplyRemedy(alarm: Alarm, { members }: Pick<NodeStatus, 'members'>): Alarm {
  const ids = members.map(({ id }) => id);
  const remedy = REMEDIES[alarm.name] ?? withNodeNames(alarm.remedy, ids);
  return { ...alarm, message: withNodeNames(alarm.message, ids), remedy };
}
