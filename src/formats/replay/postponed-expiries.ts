/**
 * Keeps keys from expiring while an append-only file is replayed, as Redis does while it loads one. Otherwise
 * a session key would be deleted at its first expiry time, which has passed, before the command that renewed
 * it. And an expired counter would be recreated without a TTL.
 *
 * Expiry times in the past or near future are postponed by a large offset. At the end, a script restores
 * those that still apply.
 */
import { LargeMap } from '../../store/base/large-map.ts';
import { KIND } from '../../store/rdb/kinds.ts';
import { type Command, commandsOf } from '../commands.ts';
import type { ReadCommand } from '../format.ts';
import { databasesOf } from './databases.ts';
import { withOneCondition } from './usual-forms.ts';

/**
 * The offset by which expiry times are postponed: about 1,100 years. The largest expiry time that a hash
 * field may have is twice this.
 */
const SHIFT_MS: number = 2 ** 45;
/** No shifted time of a field reaches the maximum, which stands for "never". */
const FIELDS_UNTIL: number = SHIFT_MS - 1;
/**
 * Expiry times up to this far in the future are postponed too, because the import may still be running then.
 */
const NEAR_MS = 3_600_000;
const RELEASE_BATCH_SIZE = 20;

const KINDS_WITH_FIELD_EXPIRY: ReadonlySet<number> = new Set([
  KIND.hashAbsolute,
  KIND.hashAbsoluteListpack,
  KIND.hashDeadlines,
  KIND.hashDeadlinesListpack,
]);

/**
 * A Lua script that restores postponed expiry times. ARGV: the lowest and highest postponed time, then hash
 * fields. Without fields, it restores the expiry times of the keys themselves.
 */
const RELEASE = `local low, high = tonumber(ARGV[1]), tonumber(ARGV[2])
local function back(command, key, at, ...)
  if at and at >= low and at <= high then redis.call(command, key, string.format('%.0f', at - low), ...) end
end
for _, key in ipairs(KEYS) do
  if #ARGV == 2 then back('PEXPIREAT', key, redis.call('PEXPIRETIME', key)) end
  for i = 3, #ARGV do
    back('HPEXPIREAT', key, redis.pcall('HPEXPIRETIME', key, 'FIELDS', 1, ARGV[i])[1], 'FIELDS', 1, ARGV[i])
  end
end`;

/** Sample commands that the target must support, so that postponed expiry times can be restored. */
export const RELEASING: readonly Command[] = [
  ['EVAL', RELEASE, '1', ''],
  ['PEXPIRETIME', ''],
];

/** Keys whose expiry time may have been postponed, each with its postponed hash fields. */
type Keys = LargeMap<string, Fields>;
type Fields = LargeMap<string, true>;

/** Shared by all keys without such fields, and never changed. */
const NO_FIELDS: Fields = new LargeMap();

export class PostponedExpiries {
  readonly #until: number;
  readonly #keysPerScript: number;
  readonly #databases = new Map<number, Keys>();
  /** Keys that DEL or SWAPDB removed from a database in the last two batches, which may not have run yet. */
  #taken: [database: number, keys: Keys][] = [];
  #takenBefore: [database: number, keys: Keys][] = [];

  /** `now`: ms since 1970. `bySlot`: whether the target rejects a script with keys in several slots. */
  constructor(now: number, bySlot = false) {
    this.#keysPerScript = bySlot ? 1 : RELEASE_BATCH_SIZE;
    this.#until = now + NEAR_MS;
  }

  /** Returns the commands to run instead of this one, with postponed expiry times. */
  hold(command: ReadCommand): ReadCommand[] {
    const { args, database } = command;
    const name = (args[0] ?? '').toUpperCase();
    const [, key = '', deadline, dump = ''] = args;
    const timedFields = name === 'RESTORE' && KINDS_WITH_FIELD_EXPIRY.has(dump.charCodeAt(0));
    if (timedFields && (deadline === '0' || find(args, 'ABSTTL', 4) > 0))
      return Array.from(commandsOf(key, dump, Number(deadline) || null), (each) => ({
        ...command,
        args: this.#postponed(each[0] ?? '', each, database),
      }));
    this.#follow(name, command);
    const postponed = this.#postponed(name, args, database);
    return [{ ...command, args: name === 'HPEXPIREAT' ? withOneCondition(postponed) : postponed }];
  }

  /** Yields the commands that restore the expiry times at the end of the replay. */
  *release(offset: number): Generator<ReadCommand> {
    const low = String(SHIFT_MS);
    for (const [database, keys] of this.#databases) {
      for (const key of keys.keys())
        for (const some of inGroups(keys.get(key)?.keys() ?? [], RELEASE_BATCH_SIZE))
          yield {
            args: ['EVAL', RELEASE, '1', key, low, String(SHIFT_MS + FIELDS_UNTIL - 1), ...some],
            database,
            offset,
          };
      for (const some of inGroups(keys.keys(), this.#keysPerScript))
        yield {
          args: ['EVAL', RELEASE, String(some.length), ...some, low, String(SHIFT_MS + this.#until)],
          database,
          offset,
        };
    }
  }

  /** Called when a batch has run. */
  settle(): void {
    this.#takenBefore = this.#taken;
    this.#taken = [];
  }

  /** Yields the commands that restore the expiry times after an aborted replay. */
  *abandon(): Generator<ReadCommand> {
    for (const [database, keys] of [...this.#takenBefore, ...this.#taken].reverse())
      keys.forEach((fields, key) => this.#track(database, key, fields.keys()));
    yield* this.release(0);
  }

  #keysOf(database: number): Keys {
    const keys: Keys = this.#databases.get(database) ?? new LargeMap();
    this.#databases.set(database, keys);
    return keys;
  }

  #track(database: number, key: string, fields: Iterable<string>): void {
    const keys = this.#keysOf(database);
    let known = keys.get(key) ?? NO_FIELDS;
    for (const field of fields) {
      if (known === NO_FIELDS) known = new LargeMap();
      known.set(field, true);
    }
    keys.set(key, known);
  }

  /**
   * Updates the tracked keys for commands that delete keys, or carry their expiry time to another name or
   * database.
   */
  #follow(name: string, command: ReadCommand): void {
    const [from, to] = databasesOf(name, command);
    const [, key = '', other = ''] = command.args;
    const keys = this.#keysOf(from);
    if (name === 'DEL' || name === 'UNLINK') {
      const deleted: Keys = new LargeMap();
      for (const each of command.args.slice(1)) {
        const fields = keys.get(each) ?? NO_FIELDS;
        if (keys.delete(each)) deleted.set(each, fields);
      }
      if (deleted.size > 0) this.#taken.push([from, deleted]);
    } else if (name === 'SWAPDB') {
      this.#taken.push([from, keys], [to, this.#keysOf(to)]);
      this.#databases.set(from, this.#keysOf(to)).set(to, keys);
    } else if (/^(?:RENAME|RENAMENX|COPY|MOVE)$/.test(name) && keys.get(key) !== undefined)
      this.#track(to, name === 'MOVE' ? key : other, keys.get(key)?.keys() ?? []);
  }

  #postponed(name: string, given: Command, database: number): Command {
    // Drop the condition of PEXPIREAT (NX, XX, GT or LT), so that it is not evaluated again with a postponed
    // time. It was true, or the command would not be in the file.
    const args = name === 'PEXPIREAT' ? given.slice(0, 3) : given;
    const at = expiryPosition(name, args);
    const deadline = at === 0 ? 0 : Number(args[at]);
    // HPEXPIREAT is logged with a condition that may have been true for only some fields. So all expiry times
    // of fields are postponed, which keeps their order.
    const ofFields = name.startsWith('H');
    if (!(deadline > 0 && deadline < (ofFields ? FIELDS_UNTIL : this.#until))) return args;
    const keys = name === 'MSETEX' ? everyOther(args.slice(2, 2 + 2 * Number(args[1]))) : args.slice(1, 2);
    const listed = ofFields ? args.slice(find(args, 'FIELDS', 2) + 2) : [];
    const fields = name === 'HSETEX' ? everyOther(listed) : listed;
    for (const key of keys) this.#track(database, key, fields);
    return args.with(at, String(deadline + SHIFT_MS));
  }
}

/** Returns the position of the expiry time in the command forms that servers log; 0 if there is none. */
function expiryPosition(name: string, args: Command): number {
  switch (name) {
    case 'PEXPIREAT':
    case 'HPEXPIREAT':
      return 2;
    case 'RESTORE':
      return find(args, 'ABSTTL', 4) > 0 ? 2 : 0;
    case 'SET':
      return find(args, 'PXAT', 3) + 1;
    case 'MSETEX':
      return find(args, 'PXAT', 2 + 2 * Number(args[1])) + 1;
    case 'HSETEX':
      return find(args.slice(0, find(args, 'FIELDS', 2)), 'PXAT', 2) + 1;
    default:
      return 0;
  }
}

function find(args: Command, word: string, from: number): number {
  return args.findIndex((arg, at) => at >= from && arg.length === word.length && arg.toUpperCase() === word);
}

function everyOther(words: Command): Command {
  return words.filter((_, at) => at % 2 === 0);
}

function* inGroups(words: Iterable<string>, size: number): Generator<Command> {
  const group: string[] = [];
  for (const word of words) if (group.push(word) === size) yield group.splice(0);
  if (group.length > 0) yield group;
}
