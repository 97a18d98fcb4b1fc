/**
 * Settings that must be the same on every node. Nodes report their values to each other; for a secret, they
 * report only whether it is set. Nodes that share a cluster secret can also detect differing passwords,
 * through a fingerprint: a few bits of the password's HMAC, keyed with the cluster secret.
 */
import { createHmac } from 'node:crypto';
import { DEFAULT_USER } from '../../store/acl/rules.ts';
import type { StateMachine } from '../../store/state-machine.ts';
import { type Config, type Setting, SETTINGS } from '../config/config.ts';

/** The rows of the settings table that must match on all nodes. */
const SHARED = (Object.entries(SETTINGS) as [keyof Config, Setting<unknown>][]).filter(
  ([, { otherwise }]) => otherwise !== undefined,
);

/** Flags, each with the consequence of a mismatch. */
type Flags = readonly Pick<Setting<unknown>, 'flag' | 'otherwise'>[];

const ENCRYPTS = { flag: 'backup-encrypt-to', otherwise: 'some backups can be read without a key' };
const OF_MEMBERS: Flags = [...SHARED.map(([, setting]) => setting), ENCRYPTS];
/** A cluster cannot be added as a shard if these flags differ. */
export const REQUIRED_SHARD_FLAGS: Flags = [
  SETTINGS.password,
  { flag: 'databases', otherwise: 'some databases exist only for a part of the keys' },
  { flag: 'cluster-secret', otherwise: 'one shard rejects the nodes of the other' },
];
export const SHARD_FLAGS: Flags = [
  ...REQUIRED_SHARD_FLAGS,
  { flag: 'proxy', otherwise: 'KEYS, SCAN and FLUSHALL cover all shards at one node, and one at the other' },
  { flag: 'backup-to', otherwise: 'a part of the keys may have no scheduled backups' },
  ENCRYPTS,
];

const ALWAYS_PRIMARY = 'always-primary';
const PASSWORD_MARK = 'password-mark';
/**
 * Two passwords have the same fingerprint with a probability of 1 in 65,536, so it reveals almost nothing.
 */
const MARK_DIGITS = 4;

/**
 * Returns the settings in the form that a node reports: `heartbeat=100 password=given password-mark=07af`.
 */
export function sharedSettings(config: Config): string {
  const told = SHARED.map(([name, { flag, secret }]) => {
    const value = config[name];
    return `${flag}=${secret !== true ? JSON.stringify(value) : given(value)}`;
  });
  const { clusterSecret, backupTo } = config;
  const proxy = forwardsRequests(config);
  told.push(`cluster-secret=${given(clusterSecret)} proxy=${proxy} backup-to=${given(backupTo)}`);
  told.push(`${ENCRYPTS.flag}=${given(config.backupEncryptTo)}`);
  if (config.proxy) told.push(`${ALWAYS_PRIMARY}=true`);
  const marks = passwordMarks(config);
  return [...told, ...(marks.length === 0 ? [] : [`${PASSWORD_MARK}=${marks.join()}`])].join(' ');
}

/** Whether the node forwards requests instead of redirecting its clients. */
export function forwardsRequests({ proxy, sentinelPort }: Config): boolean {
  return proxy || sentinelPort !== null;
}

/** Like {@link forwardsRequests}, for a node's report. */
export function reportsProxy({ settings }: NodeSettings): boolean {
  return valuesIn(settings).get('proxy') === 'true';
}

/** Whether the node calls itself a primary in ROLE even while it is a follower. */
export function reportsAlwaysPrimary({ settings }: NodeSettings): boolean {
  return valuesIn(settings).has(ALWAYS_PRIMARY);
}

/** Whether a node that reports these settings was started without `--password`. */
export function reportsNoPassword(settings: string): boolean {
  return valuesIn(settings).get(SETTINGS.password.flag) === given(null);
}

function given(value: unknown): string {
  return value === null ? 'none' : 'given';
}

/** Returns one password fingerprint per cluster secret. There are two secrets during a rotation. */
function passwordMarks({ password, clusterSecret }: Config): string[] {
  if (password === null || clusterSecret === null) return [];
  return clusterSecret
    .split(' ')
    .map((secret) => createHmac('sha256', secret).update(password).digest('hex').slice(0, MARK_DIGITS));
}

/** A node and the settings that it reports. */
export interface NodeSettings {
  readonly id: string;
  readonly settings: string;
}

export interface ShardSettings {
  readonly name: string;
  readonly settings: readonly NodeSettings[];
}

/**
 * Describes how two nodes' settings differ, and the consequences. Returns `null` if all settings that both
 * report match. For `passwordCounts`, see {@link needsGivenPassword}.
 */
export function differenceBetween(
  one: NodeSettings,
  other: NodeSettings,
  passwordCounts: boolean,
  flags: Flags = OF_MEMBERS,
): string | null {
  if (one.settings === other.settings) return null;
  const [ours, theirs] = [valuesIn(one.settings), valuesIn(other.settings)];
  const words = flags.flatMap(({ flag, otherwise }) => {
    const [own, another] = [ours.get(flag), theirs.get(flag)];
    // A node of another release may not report all settings.
    if (own === undefined || another === undefined || own === another) return [];
    return [`--${flag} is ${another} on ${other.id} and ${own} on ${one.id}, so ${otherwise}`];
  });
  const [ownMarks, otherMarks] = [marksIn(ours), marksIn(theirs)];
  const bothReport = ownMarks.length > 0 && otherMarks.length > 0;
  if (passwordCounts && bothReport && !ownMarks.some((mark) => otherMarks.includes(mark)))
    words.push(
      `--password differs between ${other.id} and ${one.id}, so each rejects clients that the other accepts`,
    );
  return words.length === 0 ? null : words.join('; ');
}

/**
 * Like {@link differenceBetween}, but reports only a node that matches no node of the other shard. Shards may
 * therefore have the same mix of settings, such as one proxy each.
 */
export function differenceOfShards(
  one: ShardSettings,
  other: ShardSettings,
  passwordCounts: boolean,
  flags: Flags = SHARD_FLAGS,
): string | null {
  const nodesOf = ({ name, settings }: ShardSettings): NodeSettings[] =>
    settings.map((node) => ({ ...node, id: `${node.id} of ${name}` }));
  const [ours, theirs] = [nodesOf(one), nodesOf(other)];
  const between = (own: NodeSettings, another: NodeSettings): string | null =>
    differenceBetween(own, another, passwordCounts, flags);
  const rows = [
    ...theirs.map((another) => ours.map((own) => between(own, another))),
    ...ours.map((own) => theirs.map((another) => between(own, another))),
  ];
  return rows.find((row) => !row.includes(null))?.[0] ?? null;
}

/** Whether the user `default` still authenticates with the `--password` that each node was started with. */
export function needsGivenPassword({ meta }: Pick<StateMachine, 'meta'>): boolean {
  return !meta.entries('users').has(DEFAULT_USER);
}

function marksIn(values: ReadonlyMap<string, string>): string[] {
  return values.get(PASSWORD_MARK)?.split(',') ?? [];
}

function valuesIn(settings: string): ReadonlyMap<string, string> {
  return new Map(settings.split(' ').map((pair) => pair.split('=') as [string, string]));
}
