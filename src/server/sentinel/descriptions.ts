/** Describes a {@link Topology} to one client, in the replies and messages of Redis Sentinel. */
import type { ClientAddress } from '../../transport/identity.ts';
import { nodeName, ownHost } from '../commands/cluster-map.ts';
import type { ReplyFields } from '../commands/reply-value.ts';
import { portFor } from '../reports/status.ts';
import { type Instance, isServing, type Topology } from './topology.ts';

/** What a description depends on besides the topology. */
export interface Viewer {
  readonly secure: boolean;
  readonly localAddress: string;
  readonly sentinel: { readonly name: string; readonly electionMs: number };
}

export type Message = readonly [channel: string, text: string];

/** Returns the host and the client port. */
export function addressOf(viewer: Viewer, { self, client }: Instance): [host: string, port: string] {
  return [self ? ownHost(viewer, client.host) : client.host, String(portFor(viewer, client))];
}

function sentinelAddressOf({ host, sentinelPort }: ClientAddress): [host: string, port: string] {
  return [host, String(sentinelPort)];
}

export function primaryFields(viewer: Viewer, topology: Topology): ReplyFields {
  const { primary, isDown, replicas, sentinels, term, quorum } = topology;
  const { name, electionMs } = viewer.sentinel;
  return {
    ...commonFields(viewer, primary, name, addressOf(viewer, primary), flagsOf('master', !isDown)),
    ...roleFields(primary, 'master'),
    'config-epoch': String(term),
    'num-slaves': String(replicas.length),
    'num-other-sentinels': String(sentinels.length),
    quorum: String(quorum),
    'failover-timeout': String(electionMs),
    'parallel-syncs': String(replicas.length),
  };
}

export function replicaFields(viewer: Viewer, { primary, isDown }: Topology, replica: Instance): ReplyFields {
  const address = addressOf(viewer, replica);
  const [host, port] = addressOf(viewer, primary);
  return {
    ...commonFields(viewer, replica, address.join(':'), address, flagsOf('slave', isServing(replica))),
    ...roleFields(replica, 'slave'),
    'master-link-down-time': '0',
    'master-link-status': isDown || !isServing(replica) ? 'err' : 'ok',
    'master-host': host,
    'master-port': port,
    'slave-priority': replica.role === 'learner' ? '0' : '100',
    'slave-repl-offset': String(replica.match ?? 0),
    'replica-announced': '1',
  };
}

export function sentinelFields(viewer: Viewer, other: Instance): ReplyFields {
  const { id, client, connected, silentMs } = other;
  return {
    ...commonFields(viewer, other, nodeName(id), sentinelAddressOf(client), flagsOf('sentinel', connected)),
    'last-hello-message': String(silentMs ?? 0),
    'voted-leader': '?',
    'voted-leader-epoch': '0',
  };
}

function flagsOf(kind: string, isUp: boolean): string {
  return isUp ? kind : `s_down,${kind},disconnected`;
}

function commonFields(
  viewer: Viewer,
  { id, silentMs }: Instance,
  name: string,
  [ip, port]: readonly [string, string],
  flags: string,
): ReplyFields {
  return {
    name,
    ip,
    port,
    runid: nodeName(id),
    flags,
    'link-pending-commands': '0',
    'link-refcount': '1',
    'last-ping-sent': '0',
    'last-ok-ping-reply': String(silentMs ?? 0),
    'last-ping-reply': String(silentMs ?? 0),
    'down-after-milliseconds': String(viewer.sentinel.electionMs),
  };
}

function roleFields({ silentMs }: Instance, role: string): ReplyFields {
  return { 'info-refresh': String(silentMs ?? 0), 'role-reported': role, 'role-reported-time': '0' };
}

/**
 * Returns the messages that announce a change. Most clients listen to `+switch-master`; node-redis reacts
 * only to the others. Unless `wasKnown`, the primary of `before` is a placeholder, so any primary is news.
 */
export function messagesBetween(
  viewer: Viewer,
  before: Topology,
  after: Topology,
  wasKnown: boolean = true,
): Message[] {
  const { name } = viewer.sentinel;
  const [from, to] = [
    addressOf(viewer, before.primary).join(' '),
    addressOf(viewer, after.primary).join(' '),
  ];
  const messages: Message[] = [];
  const isSwitch = from !== to || (!wasKnown && !after.isDown);
  if (isSwitch)
    messages.push(['+new-epoch', String(after.term)], ['+switch-master', `${name} ${from} ${to}`]);
  else if (before.isDown !== after.isDown)
    messages.push([after.isDown ? '+sdown' : '-sdown', `master ${name} ${to}`]);
  const compare = (
    kind: string,
    known: readonly Instance[],
    one: Instance,
    details: readonly string[],
  ): void => {
    const text = `${kind} ${details.join(' ')} @ ${name} ${to}`;
    const previous = known.find(({ id }) => id === one.id);
    if (previous === undefined) messages.push([`+${kind}`, text]);
    const isUp = (instance: Instance): boolean =>
      kind === 'slave' ? isServing(instance) : instance.connected;
    if (isUp(one) !== (previous === undefined || isUp(previous)))
      messages.push([isUp(one) ? '-sdown' : '+sdown', text]);
  };
  for (const replica of after.others) {
    const address = addressOf(viewer, replica);
    // A new primary has new replicas.
    compare('slave', isSwitch ? [] : before.others, replica, [address.join(':'), ...address]);
  }
  for (const other of after.sentinels)
    compare('sentinel', before.sentinels, other, [nodeName(other.id), ...sentinelAddressOf(other.client)]);
  return messages;
}
