/**
 * Configurations, their quorums (thesis 4.3), and the encoding that log entries, snapshots and messages all
 * use for them.
 */
import { type Configuration, type Learner, type Member, type NodeId, InvariantError } from './types.ts';

const FORMAT = 1;
const ID = /^[A-Za-z0-9_.-]{1,64}$/;

/** Whether `id` is a valid node or group id. */
export function isValidId(id: string): boolean {
  return ID.test(id);
}

/**
 * Encodes as UTF-8 JSON with a format number. Configurations are rare and small, and JSON is readable in a
 * hex dump.
 */
export function encodeConfiguration(configuration: Configuration): Uint8Array {
  const { voters, outgoing, learners, removed, readLeaseMs = 0 } = configuration;
  const member = ({ id, url, incarnation }: Member): Member => ({ id, url, incarnation });
  const learner = (one: Learner): Learner => ({
    ...member(one),
    promote: one.promote,
    replaces: one.replaces,
  });
  return new TextEncoder().encode(
    JSON.stringify({
      format: FORMAT,
      voters: voters.map(member),
      outgoing: outgoing.map(member),
      learners: learners.map(learner),
      removed,
      ...(readLeaseMs > 0 && { readLeaseMs }),
    }),
  );
}

/** The inverse of {@link encodeConfiguration}. Throws an Error that describes why the bytes are invalid. */
export function decodeConfiguration(bytes: Uint8Array): Configuration {
  let value: unknown;
  try {
    value = JSON.parse(new TextDecoder('utf-8', { fatal: true }).decode(bytes));
  } catch (error) {
    throw new Error('configuration is not JSON in UTF-8', { cause: error });
  }
  if (typeof value !== 'object' || value === null) throw new Error('configuration is not an object');
  const fields = value as Record<string, unknown>;
  if (fields['format'] !== FORMAT) {
    throw new Error(`configuration has format ${String(fields['format'])}, this version reads ${FORMAT}`);
  }
  const list = <T>(name: string, decode: (value: unknown, name: string) => T): T[] => {
    const values = fields[name];
    if (!Array.isArray(values)) throw new Error(`configuration.${name} is not an array`);
    return values.map((value: unknown) => decode(value, name));
  };
  const { readLeaseMs = 0 } = fields;
  if (typeof readLeaseMs !== 'number' || readLeaseMs < 0)
    throw new Error('configuration.readLeaseMs is not a duration');
  return {
    voters: list('voters', decodeMember),
    outgoing: list('outgoing', decodeMember),
    learners: list('learners', decodeLearner),
    removed: list('removed', decodeId),
    ...(readLeaseMs > 0 && { readLeaseMs }),
  };
}

function decodeId(value: unknown, name: string): NodeId {
  if (typeof value !== 'string' || !isValidId(value))
    throw new Error(`configuration.${name} has an invalid node id`);
  return value as NodeId;
}

function decodeMember(value: unknown, name: string): Member {
  const { id, url, incarnation } = (value ?? {}) as Record<string, unknown>;
  if (typeof url !== 'string') throw new Error(`configuration.${name} has a node without url`);
  if (typeof incarnation !== 'string')
    throw new Error(`configuration.${name} has a node without incarnation`);
  return { id: decodeId(id, name), url, incarnation };
}

function decodeLearner(value: unknown, name: string): Learner {
  const { promote, replaces } = (value ?? {}) as Record<string, unknown>;
  if (typeof promote !== 'boolean') throw new Error(`configuration.${name} has no boolean "promote" field`);
  return {
    ...decodeMember(value, name),
    promote,
    replaces: replaces === null ? null : decodeId(replaces, name),
  };
}

/** Empty configuration of a joining node that has not received anything from the leader yet. */
export const EMPTY_CONFIGURATION: Configuration = { voters: [], outgoing: [], learners: [], removed: [] };

/** Every member once, voters first, in the order of the configuration. */
export function membersOf(configuration: Configuration): Member[] {
  const seen = new Map<NodeId, Member>();
  for (const member of [...configuration.voters, ...configuration.outgoing, ...configuration.learners]) {
    if (!seen.has(member.id)) seen.set(member.id, member);
  }
  return [...seen.values()];
}

export function isVoter(configuration: Configuration, id: NodeId): boolean {
  return has(configuration.voters, id) || has(configuration.outgoing, id);
}

export function isMember(configuration: Configuration, id: NodeId): boolean {
  return isVoter(configuration, id) || has(configuration.learners, id);
}

/**
 * A node's status in a configuration, determined by its id and its data directory's `incarnation`. An
 * `impostor` has a member's id but a different data directory. That directory has no record of the member's
 * votes and acknowledgements, so the node must not participate.
 */
export type Standing = 'member' | 'impostor' | 'removed' | 'unknown';

export function standingOf(configuration: Configuration, id: NodeId, incarnation: string): Standing {
  const member = membersOf(configuration).find((one) => one.id === id);
  if (member !== undefined) return member.incarnation === incarnation ? 'member' : 'impostor';
  return configuration.removed.includes(id) ? 'removed' : 'unknown';
}

export function has(members: readonly Member[], id: NodeId): boolean {
  return members.some((member) => member.id === id);
}

/** Result of a vote; `open` while the outstanding replies can still decide it. */
export type Tally = 'won' | 'lost' | 'open';

/** Counts granted and rejected votes. A joint configuration requires a majority in both voter sets. */
export function tally(configuration: Configuration, votes: ReadonlyMap<NodeId, boolean>): Tally {
  const first = tallyHalf(configuration.voters, votes);
  if (configuration.outgoing.length === 0) return first;
  const second = tallyHalf(configuration.outgoing, votes);
  if (first === 'lost' || second === 'lost') return 'lost';
  return first === 'won' && second === 'won' ? 'won' : 'open';
}

function tallyHalf(voters: readonly Member[], votes: ReadonlyMap<NodeId, boolean>): Tally {
  const majority = majorityOf(voters);
  let granted = 0;
  let refused = 0;
  for (const { id } of voters) {
    const vote = votes.get(id);
    if (vote === true) granted += 1;
    else if (vote === false) refused += 1;
  }
  if (granted >= majority) return 'won';
  return refused > voters.length - majority ? 'lost' : 'open';
}

function majorityOf(voters: readonly Member[]): number {
  return Math.floor(voters.length / 2) + 1;
}

/**
 * Returns the largest value that a quorum of voters has reached. Applied to match indexes, this gives the
 * commit index. Applied to ReadIndex round numbers, it gives the newest round that a quorum confirmed.
 * Applied to the time of each voter's last reply, it gives the latest time since which a quorum has replied.
 */
export function quorumValue(configuration: Configuration, value: (id: NodeId) => number): number {
  const first = quorumValueHalf(configuration.voters, value);
  if (configuration.outgoing.length === 0) return first;
  return Math.min(first, quorumValueHalf(configuration.outgoing, value));
}

function quorumValueHalf(voters: readonly Member[], value: (id: NodeId) => number): number {
  if (voters.length === 0) throw new InvariantError('a configuration without voters has no quorum');
  // An insertion sort, in descending order: for so few values, `sort` takes several times as long.
  const values: number[] = [];
  for (const { id } of voters) {
    const next = value(id);
    let at = values.length;
    for (; at > 0 && (values[at - 1] as number) < next; at--) values[at] = values[at - 1] as number;
    values[at] = next;
  }
  return values[majorityOf(voters) - 1] ?? 0;
}
