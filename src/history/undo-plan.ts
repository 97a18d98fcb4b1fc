/**
 * Decides what an undo writes, and what it leaves out.
 *
 * A key returns to its state before its first selected change, unless a write that is not selected follows
 * that change. Changes are ordered by their write numbers, which keep growing when a key migrates. So the
 * result depends neither on the order of the shards, nor on how often one is replayed.
 *
 * The keys of a request form a *group*, and groups that share a key merge. A group is undone as a whole.
 */
import { fnv1a } from '../store/base/fnv.ts';
import type { DataCommand } from '../store/command.ts';
import { streamChecksumOf, UNDO_COMMANDS } from '../store/commands/undo.ts';
import type { DatabaseKey } from '../store/keyspace/databases.ts';
import type { Entry } from '../store/keyspace/entry.ts';
import { isExpired } from '../store/keyspace/keyspace.ts';
import type { Image } from '../store/keyspace/view.ts';
import { dumpOf } from '../store/rdb/dump.ts';
import { keySlot } from '../store/slots/slot.ts';
import type { StateMachine } from '../store/state-machine.ts';
import { isString, textOf, typeOf, type Value } from '../store/types/value.ts';
import { contentHashOf } from '../transfer/data/fingerprint.ts';
import { KeyMap } from './key-map.ts';
import type { Change, Recorder } from './tracker.ts';
import { isUndo, type Write } from './write.ts';

export type OtherWrite = Pick<Write, 'time' | 'author' | 'command'>;

/** Why a key is left as it is. */
export type Obstacle =
  /** `write`: the last one that is not selected; null if it is later than the archived log. */
  | { readonly reason: 'conflict'; readonly write: OtherWrite | null }
  | { readonly reason: 'lock' | 'leased' }
  /** Another key of its group is left out, or is not selected. */
  | { readonly reason: 'transaction'; readonly other: DatabaseKey; readonly isOtherSelected: boolean }
  /** Its group does not fit into one transaction. */
  | { readonly reason: 'tooLarge' };

export type LeftOut = DatabaseKey & Obstacle;

/** `expire` deletes a key whose earlier expiry time has passed. */
export type Action = 'restore' | 'revert' | 'delete' | 'expire' | 'none';

export interface KeyUndo extends DatabaseKey {
  readonly action: Action;
  readonly before: Image | null;
  /** The arguments of KVORUM.UNCHANGED. */
  readonly version: number;
  readonly checksum: number;
}

export interface UndoPlan {
  readonly groups: readonly (readonly KeyUndo[])[];
  readonly leftOut: readonly LeftOut[];
  /** The number of keys that have their earlier state already. */
  readonly unchanged: number;
  /** The number of selected changes of users, settings and functions. */
  readonly administrative: number;
}

const NOT_ARCHIVED: Obstacle = { reason: 'conflict', write: null };

const FILTER_BITS: number = 2 ** 22;

/** A node of a disjoint-set forest. */
class Group {
  obstacle: Obstacle | null = null;
  /** Filled for each root when the plan is made. */
  readonly members: TrackedKey[] = [];
  #parent: Group | null = null;

  get root(): Group {
    let root = this.#parent;
    if (root === null) return this;
    for (let next = root.#parent; next !== null; next = root.#parent) {
      root.#parent = next.#parent ?? next;
      root = next;
    }
    return (this.#parent = root);
  }

  mergeInto(other: Group): void {
    const [own, root] = [this.root, other.root];
    if (own === root) return;
    own.#parent = root;
    root.obstacle ??= own.obstacle;
  }
}

/** A key with a selected change. */
class TrackedKey implements KeyUndo {
  readonly database: number;
  readonly key: string;
  before: Image | null = null;
  /** The write numbers of the first selected change, and of the last other one. */
  firstSelected = Infinity;
  lastOther = 0;
  otherWrite: OtherWrite | null = null;
  /** Whether an earlier undo has restored `before`. That write is no conflict. */
  wasUndone = false;
  group: Group | null = null;
  /** The remaining fields describe the end of the archived log, in the shard that owns the key then. */
  action: Action = 'revert';
  version = Infinity;
  checksum = 0;
  ownObstacle: Obstacle | null = NOT_ARCHIVED;

  constructor({ database, key }: DatabaseKey) {
    this.database = database;
    this.key = key;
  }

  addOther({ time, author, command }: Write, writeNumber: number): void {
    if (writeNumber <= this.lastOther) return;
    this.lastOther = writeNumber;
    this.otherWrite = { time, author, command };
  }

  get hasConflict(): boolean {
    return this.lastOther > this.firstSelected;
  }

  get obstacle(): Obstacle | null {
    return this.hasConflict ? { reason: 'conflict', write: this.otherWrite } : this.ownObstacle;
  }
}

export class UndoPlanner implements Recorder {
  readonly sparesUndos = true;
  readonly #keys = new KeyMap<TrackedKey>();
  /** A bit for the hash of each of those keys. Unlike the map, it fits into the processor's cache. */
  readonly #filter = new Int32Array(FILTER_BITS / 32);
  readonly #transactions = new Map<string, Group>();
  /** The transactions across shards that some shard has not finished at the end of its archived log. */
  readonly #unfinished = new Set<string>();
  /** By time and arguments, so that a second replay does not count them again. */
  readonly #administrative = new Set<string>();
  readonly #now: number;
  readonly #keepsGroups: boolean;
  #hasEarlierShards = false;

  /** `now`: the cluster's time, in ms since 1970. */
  constructor(now: number, keepsGroups: boolean) {
    this.#now = now;
    this.#keepsGroups = keepsGroups;
  }

  get needsOthers(): boolean {
    return !this.#keys.isEmpty;
  }

  mayNeedOther(key: string): boolean {
    const bit = fnv1a(key) & (FILTER_BITS - 1);
    return ((this.#filter[bit >>> 5] ?? 0) & (1 << bit)) !== 0;
  }

  #track(key: DatabaseKey): TrackedKey {
    const bit = fnv1a(key.key) & (FILTER_BITS - 1);
    this.#filter[bit >>> 5] = (this.#filter[bit >>> 5] ?? 0) | (1 << bit);
    return this.#keys.add(new TrackedKey(key));
  }

  wantsBefore(database: number, key: string, _position: number, store: StateMachine): boolean {
    const known = this.#keys.get(database, key);
    return known === undefined || (this.#hasEarlierShards && known.firstSelected > store.writeNumber);
  }

  record(write: Write, changes: readonly Change[], store: StateMachine, isSelected: boolean): void {
    const { writeNumber } = store;
    const isAtomic = changes.length > 1 || write.transactionId !== null;
    const group = isSelected && isAtomic && this.#keepsGroups ? this.#groupOf(write) : null;
    for (const change of changes) {
      const { database, key, before, reason } = change;
      const isMember = group !== null && !change.isIndependent;
      if (reason !== null || (change.isSelected && before === undefined && !isMember)) continue;
      const known = this.#keys.get(database, key);
      if (change.isSelected) {
        const tracked = known ?? this.#track(change);
        if (before !== undefined && writeNumber < tracked.firstSelected) {
          tracked.firstSelected = writeNumber;
          tracked.before = before;
        }
        if (isMember) group.mergeInto((tracked.group ??= group));
      } else if (isMember)
        group.root.obstacle ??= { reason: 'transaction', other: { database, key }, isOtherSelected: false };
      else if (known !== undefined && isUndo(write) && actionOf(known, store, store.time, true) === 'none')
        known.wasUndone = true;
      else known?.addOther(write, writeNumber);
    }
  }

  recordOtherFlush(write: Write, database: number | null, { shard, writeNumber }: StateMachine): void {
    this.#keys.forEach((tracked) => {
      const isFlushed =
        tracked.database === (database ?? tracked.database) && shard.owns(keySlot(tracked.key));
      if (isFlushed) tracked.addOther(write, writeNumber);
    });
  }

  #groupOf({ transactionId: id }: Write): Group {
    const group = (id === null ? undefined : this.#transactions.get(id)) ?? new Group();
    if (id !== null) this.#transactions.set(id, group);
    return group;
  }

  recordAudited({ time }: Write, command: DataCommand, args: readonly string[]): void {
    if (command.name !== UNDO_COMMANDS.audit) this.#administrative.add(JSON.stringify([time, args]));
  }

  endShard(store: StateMachine): void {
    const [{ shard }, now] = [store, this.#now];
    this.#hasEarlierShards = true;
    for (const id of shard.transactions.prepared.keys()) this.#unfinished.add(id);
    this.#keys.forEach((tracked) => {
      const { database, key, before } = tracked;
      if (shard.state !== null && !shard.owns(keySlot(key))) return;
      // During a migration, two archives can end with the slot. Only the earlier one has all changes so far.
      const version = store.version(key, now, database);
      if (version > tracked.version) return;
      const current = store.find(key, now, database);
      tracked.version = version;
      tracked.checksum = streamChecksumOf(current);
      tracked.action = actionOf(tracked, store, now, tracked.wasUndone);
      tracked.ownObstacle = leaseObstacle(before) ?? leaseObstacle(current ?? null);
    });
  }

  /** `fits`: whether several keys can be written in one transaction. */
  plan(fits: (group: readonly KeyUndo[]) => boolean): UndoPlan {
    for (const id of this.#unfinished) {
      const group = this.#transactions.get(id)?.root;
      if (group !== undefined) group.obstacle ??= NOT_ARCHIVED;
    }
    const [groups, leftOut]: [KeyUndo[][], LeftOut[]] = [[], []];
    let unchanged = 0;
    const all: TrackedKey[][] = [];
    this.#keys.forEach((tracked) => {
      const members = tracked.group?.root.members ?? [];
      if (members.push(tracked) === 1) all.push(members);
    });
    for (const keys of all) {
      const open = keys.filter(({ action, hasConflict }) => action !== 'none' || hasConflict);
      unchanged += keys.length - open.length;
      if (open.length === 0) continue;
      const blocked = keys.find(({ obstacle }) => obstacle !== null);
      let shared = keys[0]?.group?.root.obstacle ?? null;
      if (blocked !== undefined)
        shared = {
          reason: 'transaction',
          other: { database: blocked.database, key: blocked.key },
          isOtherSelected: true,
        };
      else if (keys.length > 1 && !fits(keys)) shared ??= { reason: 'tooLarge' };
      if (shared === null) groups.push(keys);
      else
        for (const { database, key, obstacle } of open)
          leftOut.push({ database, key, ...(obstacle ?? shared) });
    }
    return { groups, leftOut, unchanged, administrative: this.#administrative.size };
  }
}

/** `mayBeRebuilt`: whether an undo has written the value, which may have changed its encoding. */
function actionOf(
  { database, key, before }: TrackedKey,
  store: StateMachine,
  now: number,
  mayBeRebuilt: boolean,
): Action {
  const current = store.find(key, now, database);
  const hasExpired = before !== null && isExpired(before, now);
  if (current === undefined) return before === null || hasExpired ? 'none' : 'restore';
  if (before === null || hasExpired) return hasExpired ? 'expire' : 'delete';
  const hasSameAttributes = before.expiresAt === current.expiresAt && before.lease === current.lease;
  return hasSameAttributes && isSame(before.value, current.value, now, mayBeRebuilt) ? 'none' : 'revert';
}

function isSame(one: Value, other: Value, now: number, mayBeRebuilt: boolean): boolean {
  if (isString(one) || isString(other))
    return isString(one) && isString(other) && textOf(one) === textOf(other);
  if (one.type !== other.type || one.type === 'lock') return false;
  const dump = dumpOf(one, now);
  if (dump !== null && dump === dumpOf(other, now)) return true;
  return mayBeRebuilt && contentHashOf(one, now) === contentHashOf(other, now);
}

/** Nothing would ever delete a copy of such a key. */
function leaseObstacle(state: Pick<Entry, 'value' | 'lease'> | null): Obstacle | null {
  if (state === null) return null;
  return typeOf(state.value) === 'lock'
    ? { reason: 'lock' }
    : state.lease === 0
      ? null
      : { reason: 'leased' };
}
