/**
 * A user's permissions, compiled for checking every command. A single selector has to allow the whole
 * request: the command, its databases, each key for the kind of access, and each channel.
 */
import type { CommandSpec } from '../command.ts';
import { literalPrefixOf, matchesGlob } from '../base/glob.ts';
import { PrefixIndex } from '../base/prefix-index.ts';
import { hasKeys, type KeyFlag, keyReferences, type KeyReference } from '../key-specs.ts';
import { Allowed } from './allowed.ts';
import type { Catalogue } from './catalogue.ts';
import { READ, type Selector, type UserRules, WRITE } from './rules.ts';
import type { DenialReason } from '../keyspace/listener.ts';

/** Why a request is denied, and the position of the argument at fault. */
export interface Denial {
  readonly reason: DenialReason;
  readonly position: number;
}

/**
 * Returns Redis's description of a denial. It does not name the key or channel, which may be secret from the
 * user.
 */
export function describeDenial(reason: DenialReason, user: string, command: string): string {
  if (reason === 'command') return `User ${user} has no permissions to run the '${command}' command`;
  return `No permissions to access ${reason === 'database' ? reason : `a ${reason}`}`;
}

/**
 * If a user's selectors deny a request for different reasons, the reason that comes last in this list is
 * reported.
 */
const REASONS: readonly Denial['reason'][] = ['command', 'database', 'key', 'channel'];

type Grant = readonly [pattern: string, permissions: number];

function indexOf(all: Iterable<Grant>): PrefixIndex<Grant> {
  const index = new PrefixIndex<Grant>();
  for (const grant of all) index.add(literalPrefixOf(grant[0]), grant);
  return index;
}

function grants(grant: Grant, name: string, needed: number): boolean {
  return (grant[1] & needed) === needed && matchesGlob(grant[0], name);
}

function isIdentical(grant: Grant, pattern: string): boolean {
  return grant[0] === pattern;
}

class SelectorPermissions {
  readonly commands: Allowed;
  readonly databases: readonly number[] | null;
  readonly #catalogue: Catalogue;
  /** Null: all are allowed. */
  readonly #keys: PrefixIndex<Grant> | null;
  readonly #channels: PrefixIndex<Grant> | null;
  /** Whether all keys may be read. */
  readonly readsAll: boolean;

  constructor(catalogue: Catalogue, { keys, channels, commands, databases }: Selector) {
    this.databases = databases;
    this.#catalogue = catalogue;
    this.commands = new Allowed(catalogue, commands.values());
    this.#keys = keys === null ? null : indexOf(keys);
    this.readsAll = keys === null || ((keys.get('*') ?? 0) & READ) !== 0;
    this.#channels = channels === null ? null : indexOf([...channels].map((pattern) => [pattern, READ]));
  }

  /** Whether everything is allowed. */
  get unlimited(): boolean {
    return (
      this.databases === null &&
      this.#keys === null &&
      this.#channels === null &&
      this.commands.bits.every((bit) => bit === 1)
    );
  }

  check(
    command: CommandSpec,
    args: readonly string[],
    database: number,
    references: () => readonly KeyReference[],
  ): Denial | null {
    if (!this.#allows(command, args)) return { reason: 'command', position: 0 };
    const at = this.databases === null ? -1 : forbiddenDatabase(this.databases, command, args, database);
    if (at !== -1) return { reason: 'database', position: at };
    if (this.#keys !== null)
      for (const { position, flags } of references())
        if (!this.allowsKey(args[position] ?? '', flags)) return { reason: 'key', position };
    const channels = this.#channels === null ? undefined : command.channels;
    const end = channels === undefined ? 0 : channels === 'first' ? 2 : args.length;
    for (let position = 1; position < end; position++)
      if (!this.mayListen(args[position] ?? '', channels === 'patterns'))
        return { reason: 'channel', position };
    return null;
  }

  #allows({ name, flags }: CommandSpec, args: readonly string[]): boolean {
    const id = this.#catalogue.named(name)?.id;
    if (id === undefined) return false;
    if (this.commands.bits[id] === 1 || flags.includes('no_auth')) return true;
    const first = args[1]?.toLowerCase();
    const known = this.commands.firstArguments.get(id);
    return known !== undefined && known.some((argument) => argument.toLowerCase() === first);
  }

  allowsKey(key: string, flags: readonly KeyFlag[]): boolean {
    if (flags.includes('not_key')) return true;
    return this.#keys?.some(key, grants, permissionsFor(flags)) === true;
  }

  /**
   * Whether the user may subscribe. A pattern must be identical to one of the user's channel patterns, and a
   * channel must match one of them.
   */
  mayListen(channel: string, isPattern: boolean): boolean {
    if (this.#channels === null) return true;
    return this.#channels.some(channel, isPattern ? isIdentical : grants, READ);
  }
}

/**
 * Returns the position of an argument that names a forbidden database; 0 if the command would access one
 * without naming it; -1 if it accesses only allowed databases.
 */
function forbiddenDatabase(
  allowed: readonly number[],
  command: CommandSpec,
  args: readonly string[],
  selected: number,
): number {
  const { categories, databases, scope } = command;
  if (databases === 'all') return 0;
  const usesSelected = hasKeys(command)
    ? !categories.includes('pubsub')
    : (categories.includes('keyspace') && scope !== 'databases') || databases === 'selected';
  if (usesSelected && !allowed.includes(selected)) return 0;
  if (typeof databases !== 'function') return -1;
  // The command itself rejects arguments that are not numbers.
  return args.findIndex(
    (arg, at) => databases(at, args) && /^\d+$/.test(arg) && !allowed.includes(Number(arg)),
  );
}

function permissionsFor(flags: readonly KeyFlag[]): number {
  const writes = flags.includes('update') || flags.includes('insert') || flags.includes('delete');
  return (flags.includes('access') ? READ : 0) | (writes ? WRITE : 0);
}

export class Permissions {
  readonly #selectors: readonly SelectorPermissions[];
  /** Everything is allowed: nothing has to be checked. */
  readonly unlimited: boolean;

  constructor(catalogue: Catalogue, rules: UserRules) {
    this.#selectors = rules.selectors.map((selector) => new SelectorPermissions(catalogue, selector));
    this.unlimited = this.#selectors.some((selector) => selector.unlimited);
  }

  /** Returns null if the request may run. Its arity must have been checked. */
  check(command: CommandSpec, args: readonly string[], database: number): Denial | null {
    let found: readonly KeyReference[] | null = null;
    const references = (): readonly KeyReference[] => {
      found ??= hasKeys(command) ? keyReferences(command, args) : [];
      return found;
    };
    let told: Denial = { reason: 'command', position: 0 };
    for (const selector of this.#selectors) {
      const denial = selector.check(command, args, database, references);
      if (denial === null) return null;
      const [reason, before] = [REASONS.indexOf(denial.reason), REASONS.indexOf(told.reason)];
      if (reason > before || (reason === before && denial.position > told.position)) told = denial;
    }
    return told;
  }

  /**
   * Returns the option for which a SORT is denied: BY and GET read keys that the request does not name, so
   * the user needs permission to read all keys. The request must have passed `check`.
   */
  deniedOptionOfSort(command: CommandSpec, args: readonly string[], database: number): 'BY' | 'GET' | null {
    if (command.readsPatterns !== true) return null;
    const option = optionOfSort(args);
    if (option === null) return null;
    const references = (): readonly KeyReference[] => keyReferences(command, args);
    const readsAll = this.#selectors.some(
      (selector) => selector.readsAll && selector.check(command, args, database, references) === null,
    );
    return readsAll ? null : option;
  }

  /** Whether the user may run a command that takes no arguments and reads all keys. */
  readsAllWith(command: CommandSpec): boolean {
    return this.#selectors.some(
      (selector) =>
        selector.readsAll &&
        selector.databases === null &&
        selector.check(command, [command.name], 0, () => []) === null,
    );
  }

  /** Whether the key patterns allow reading, whatever the command. Null stands for every key or database. */
  mayRead(key: string | null, database: number | null): boolean {
    return this.#selectors.some(
      (selector) =>
        (selector.databases === null || (database !== null && selector.databases.includes(database))) &&
        (selector.readsAll || (key !== null && selector.allowsKey(key, ['access']))),
    );
  }

  /** Whether the user may still subscribe to the channel or pattern. */
  mayListen(channel: string, isPattern: boolean): boolean {
    return this.#selectors.some((selector) => selector.mayListen(channel, isPattern));
  }
}

export function sortDenialText(option: string): string {
  return `ERR ${option} option of SORT denied due to insufficient ACL permissions.`;
}

/**
 * Returns the first BY or GET of a SORT that reads other keys. Returns null if there is none, or if a syntax
 * error precedes it, which the command itself reports.
 */
function optionOfSort(args: readonly string[]): 'BY' | 'GET' | null {
  for (let at = 2; at < args.length; at++) {
    switch ((args[at] ?? '').toLowerCase()) {
      case 'asc':
      case 'desc':
      case 'alpha':
        break;
      case 'limit':
        at += 2;
        break;
      case 'store':
        at += 1;
        break;
      case 'by':
        at += 1;
        if (args[at]?.includes('*') === true) return 'BY';
        break;
      case 'get':
        at += 1;
        return at < args.length ? 'GET' : null;
      default:
        return null;
    }
  }
  return null;
}
