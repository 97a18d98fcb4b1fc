/**
 * Settings that must be the same on every node. The nodes tell each other their values, and of a secret only
 * whether there is one. Nodes that share a cluster secret also notice that their passwords differ, by a few
 * bits of a hash that has the cluster secret as its key.
 */
import { createHmac } from 'node:crypto';
import { DEFAULT_USER } from '../../store/acl/rules.ts';
import type { StateMachine } from '../../store/state-machine.ts';
import { type Config, type Setting, SETTINGS } from '../config.ts';

/** The rows of these settings in the table of settings. */
const SHARED = (Object.entries(SETTINGS) as [keyof Config, Setting<unknown>][]).filter(
  ([, { otherwise }]) => otherwise !== undefined,
);

/** Flags, and what follows when they differ. */
type Flags = readonly Pick<Setting<unknown>, 'flag' | 'otherwise'>[];

const OF_MEMBERS: Flags = SHARED.map(([, setting]) => setting);
/** A cluster that differs in these is not added as a shard. */
export const NEEDED_OF_SHARDS: Flags = [
  SETTINGS.password,
  { flag: 'databases', otherwise: 'some databases exist only for a part of the keys' },
  { flag: 'cluster-secret', otherwise: 'one shard refuses the nodes of the other' },
];
export const OF_SHARDS: Flags = [
  ...NEEDED_OF_SHARDS,
  { flag: 'proxy', otherwise: 'KEYS, SCAN and FLUSHALL cover all shards at one node, and one at the other' },
  { flag: 'backup-to', otherwise: 'a part of the keys may have no scheduled backups' },
];

const PASSWORD_MARK = 'password-mark';
/** Two passwords have the same mark once in 65,536 times, so a mark gives next to nothing away. */
const MARK_DIGITS = 4;

/** Returns the settings as a node tells them: `heartbeat=100 password=given password-mark=07af`. */
export function sharedSettings(config: Config): string {
  const told = SHARED.map(([name, { flag, secret }]) => {
    const value = config[name];
    return `${flag}=${secret !== true ? JSON.stringify(value) : given(value)}`;
  });
  const { clusterSecret, proxy, backupTo } = config;
  told.push(`cluster-secret=${given(clusterSecret)} proxy=${proxy} backup-to=${given(backupTo)}`);
  const marks = passwordMarks(config);
  return [...told, ...(marks.length === 0 ? [] : [`${PASSWORD_MARK}=${marks.join()}`])].join(' ');
}

function given(value: unknown): string {
  return value === null ? 'none' : 'given';
}

/** Returns one mark for each cluster secret: there are two while the secret is being changed. */
function passwordMarks({ password, clusterSecret }: Config): string[] {
  if (password === null || clusterSecret === null) return [];
  return clusterSecret
    .split(' ')
    .map((secret) => createHmac('sha256', secret).update(password).digest('hex').slice(0, MARK_DIGITS));
}

/** A node, and the settings that it tells. */
export interface Told {
  readonly id: string;
  readonly settings: string;
}

export interface ToldShard {
  readonly name: string;
  /** Not every release tells them. */
  readonly settings?: readonly Told[];
}

/**
 * Returns where two nodes differ and what follows, in words; `null` if they agree, as far as both tell.
 * `passwordCounts`: see {@link needsGivenPassword}.
 */
export function differenceBetween(
  one: Told,
  other: Told,
  passwordCounts: boolean,
  flags: Flags = OF_MEMBERS,
): string | null {
  if (one.settings === other.settings) return null;
  const [ours, theirs] = [valuesIn(one.settings), valuesIn(other.settings)];
  const words = flags.flatMap(({ flag, otherwise }) => {
    const [own, another] = [ours.get(flag), theirs.get(flag)];
    // A node of another release may not tell all settings.
    if (own === undefined || another === undefined || own === another) return [];
    return [`--${flag} is ${another} on ${other.id} and ${own} on ${one.id}, so ${otherwise}`];
  });
  const [ownMarks, otherMarks] = [marksIn(ours), marksIn(theirs)];
  const bothTell = ownMarks.length > 0 && otherMarks.length > 0;
  if (passwordCounts && bothTell && !ownMarks.some((mark) => otherMarks.includes(mark)))
    words.push(
      `--password differs between ${other.id} and ${one.id}, so each refuses clients that the other accepts`,
    );
  return words.length === 0 ? null : words.join('; ');
}

/**
 * As {@link differenceBetween}, for a node that is like no node of the other shard. So all shards may have
 * the same mix, such as one proxy each.
 */
export function differenceOfShards(
  one: ToldShard,
  other: ToldShard,
  passwordCounts: boolean,
  flags: Flags = OF_SHARDS,
): string | null {
  const nodesOf = ({ name, settings = [] }: ToldShard): Told[] =>
    settings.map((node) => ({ ...node, id: `${node.id} of ${name}` }));
  const [ours, theirs] = [nodesOf(one), nodesOf(other)];
  const between = (own: Told, another: Told): string | null =>
    differenceBetween(own, another, passwordCounts, flags);
  const rows = [
    ...theirs.map((another) => ours.map((own) => between(own, another))),
    ...ours.map((own) => theirs.map((another) => between(own, another))),
  ];
  return rows.find((row) => !row.includes(null))?.[0] ?? null;
}

/** Whether the user `default` still needs the password that each node was started with. */
export function needsGivenPassword({ meta }: Pick<StateMachine, 'meta'>): boolean {
  return !meta.entries('users').has(DEFAULT_USER);
}

function marksIn(values: ReadonlyMap<string, string>): string[] {
  return values.get(PASSWORD_MARK)?.split(',') ?? [];
}

function valuesIn(settings: string): ReadonlyMap<string, string> {
  return new Map(settings.split(' ').map((pair) => pair.split('=') as [string, string]));
}
