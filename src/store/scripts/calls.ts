/**
 * Runs the commands that a script calls. They run within the script's log entry, and have no access to the
 * client's connection.
 */
import { type Permissions, sortDenialText, describeDenial } from '../acl/permissions.ts';
import { hasArity } from '../arity.ts';
import {
  commandInFormat,
  type DataCommand,
  NAME_MAX,
  hasOnlyRemoved,
  needsMemory,
  runCommand,
  elementsAddedBy,
} from '../command.ts';
import { type Context, inputOf, type Wait } from '../context.ts';
import { followsRedis8, FORMAT_OF, hasNewOptions } from '../entry-format.ts';
import { fnv1a } from '../base/fnv.ts';
import { meter, RequestStopped, stringBytes } from '../base/meter.ts';
import {
  COMPUTE_LIMIT_SETTING,
  FORMAT_8_STEP_LIMIT_DEFAULT,
  STEP_LIMIT_DEFAULT,
  STEP_LIMIT_SETTING,
} from '../replicated/settings.ts';
import { OLD_STEP_LIMIT } from './engine.ts';
import type { DenialReason, EventClass } from '../keyspace/listener.ts';
import type { MetaTable } from '../replicated/meta.ts';
import type { Space } from '../replicated/subscriber-table.ts';
import { OUT_OF_MEMORY } from '../errors.ts';
import { NO_SLOT, SEVERAL_SLOTS, Footprint } from '../slots/footprint.ts';
import { stepsOf, workSteps } from './costs.ts';
import { replySteps } from './reply-steps.ts';
import type { ScriptHost } from './host.ts';
import { RedisRandom } from './random.ts';
import type { Recording } from '../recording.ts';
import { noReply, type ReplyWriter } from '../reply.ts';
import { isCallLocked, SLOT_LOCKED } from '../slot-locks.ts';
import { commandSteps } from '../base/steps.ts';
import { StateView } from '../replicated-state.ts';
import { keyOfPattern } from '../scope.ts';
import { ALL_SLOTS, without } from '../slots/ranges.ts';
import { keySlot } from '../slots/slot.ts';
import { coversAllKeys } from '../key-specs.ts';
import { LIMIT_ERRORS, limitMessage, limitText } from '../limit-errors.ts';

/** Restrictions on one run of a script. */
export interface ScriptLimits {
  readonly readOnly: boolean;
  readonly full: boolean;
  /** Unlike `full`, this also stops a script that has written or has the flag `allow-oom`. */
  readonly isExhausted: boolean;
  /** The keys that the request declared, and its other arguments. */
  readonly keys: readonly string[];
  readonly args: readonly string[];
}

/** Finds commands for scripts. */
export interface CommandFinder {
  /** Returns the command or subcommand that `args` refer to in entries of this format. */
  find(args: readonly string[], format: number): DataCommand | undefined;
  /** Whether the command has subcommands in entries of this format. */
  isContainer(name: string, format: number): boolean;
  permissionsOf(user: string, rules: string | null): Permissions;
}

const UNKNOWN = 'Unknown Redis command called from script';
const WRONG_ARITY = 'Wrong number of args calling Redis command from script';
const NOT_ALLOWED = limitMessage(LIMIT_ERRORS.notInScript);
const READ_ONLY = 'Write commands are not allowed from read-only scripts.';
const OTHER_SLOT = limitMessage(LIMIT_ERRORS.scriptOtherSlot);
const OTHER_SHARD = limitMessage(LIMIT_ERRORS.scriptOtherShard);
/**
 * Memory that one script may add to JSON documents in log formats 6 and 7, in which requests have no general
 * memory budget.
 */
const JSON_BYTES_MAX: number = 8 * 2 ** 20;
const TOO_MUCH_JSON = `-${limitText(LIMIT_ERRORS.scriptJson, JSON_BYTES_MAX)}`;
const DENIALS_BEFORE_FORMAT_8 = {
  command: "The user executing the script can't run this command or subcommand",
  database: "The user executing the script can't access the database",
  key: "The user executing the script can't access at least one of the keys mentioned in the command arguments",
  channel: "The user executing the script can't publish to the channel mentioned in the command",
} as const;
const REJECTED_STEPS = 1000;
/**
 * Maximum charge for estimating the size of JSON, which costs one step per byte. The cap leaves a script
 * enough steps to report that the JSON was rejected.
 */
const PARSED_STEPS_MAX = 60_000_000;
/** A script is charged one step per this many bytes that a command adds to the keyspace. */
const BYTES_PER_STEP = 4;
const RANGE_32 = 0x1_0000_0000;

/**
 * Commands that each node handles locally, with replies that differ between nodes. Scripts run on every node,
 * so they must not call these commands, although Redis allows some of them.
 */
const NODE_LOCAL: ReadonlySet<string> = new Set(
  (
    'acl asking auth bgrewriteaof bgsave client cluster command config debug discard exec failover hello info ' +
    'kvorum.session lastsave latency lolwut memory migrate module monitor multi object pfdebug pfselftest psubscribe ' +
    'psync pubsub punsubscribe quit readonly ' +
    'readwrite replconf replicaof reset restore-asking role save shutdown slaveof slowlog ssubscribe subscribe sunsubscribe ' +
    'sync unsubscribe unwatch wait waitaof watch'
  ).split(' '),
);

/** Additional node-local commands. Entries before the given log format treat them as unknown. */
const NODE_LOCAL_SINCE: ReadonlyMap<string, number> = new Map([
  ...'clusterscan commandlog hotkeys trimslots xcfgset xidmprecord'
    .split(' ')
    .map((name) => [name, FORMAT_OF.newerCommands] as const),
  ['kvorum.link', FORMAT_OF.linkedWrites],
]);

/** The context of the commands that a script calls. They never block. */
class CallContext extends StateView implements Context {
  /** A script's SELECT lasts until the script ends. */
  database: number;
  readonly isInScript = true;
  readonly now: number;
  readonly format: number;
  readonly sketches: Context['sketches'];
  readonly scripts: Context['scripts'];
  rejections = 0;
  extraSteps = 0;
  user: string | null;
  readonly #outer: Context;
  readonly #microseconds: number;
  readonly #script: ScriptLimits;
  #declared: ReadonlySet<string> | null = null;

  constructor(outer: Context, script: ScriptLimits) {
    super(outer.replicated);
    this.#outer = outer;
    this.#script = script;
    this.#microseconds = outer.microseconds();
    this.database = outer.keyspace.database;
    this.now = outer.now;
    this.format = outer.format;
    this.sketches = outer.sketches;
    this.scripts = outer.scripts;
    this.user = outer.user;
  }

  get keyspace(): Context['keyspace'] {
    return this.databases.at(this.database);
  }

  get canRollBack(): boolean {
    return this.#outer.canRollBack;
  }

  random(): number {
    return this.#outer.random();
  }

  microseconds(): number {
    return this.#microseconds;
  }

  setMeta(table: MetaTable, key: string, value: string | null): void {
    this.#outer.setMeta(table, key, value);
  }

  notify(type: EventClass, event: string, key: string): void {
    this.keyspace.notify(type, event, key);
  }

  denied(user: string, reason: DenialReason, object: string): void {
    this.#outer.denied(user, reason, object);
  }

  /** Replies with the count in the entry, because the one that each node knows may differ. */
  publish(channel: string, message: string, sharded: boolean, reply: ReplyWriter): void {
    this.#outer.publish(channel, message, sharded, noReply);
    if (this.format < FORMAT_OF.scriptReceivers) return reply.integer(0);
    reply.integer(inputOf(this, this.#receiversOf(channel, sharded)));
  }

  #receiversOf(channel: string, sharded: boolean): number {
    const { receivers = null } = this.#outer;
    if (receivers !== null) return receivers.get(channel)?.[sharded ? 'sharded' : 'plain'] ?? 0;
    return this.format < FORMAT_OF.subscriberTable
      ? 0
      : this.replicated.subscribers.receivers(channel, sharded);
  }

  countSubscribers(space: Space, name: string): number | null {
    const { localSubscribers = null, receivers = null } = this.#outer;
    if (localSubscribers !== null) return localSubscribers.count(space, name);
    if (receivers === null) return inputOf(this, this.replicated.subscribers.count(space, name));
    this.#declared ??= new Set([...this.#script.keys, ...this.#script.args]);
    const count = receivers.get(name)?.[space === 'shards' ? 'sharded' : 'direct'] ?? 0;
    return inputOf(this, this.#declared.has(name) ? count : null);
  }

  wait(_wait: Wait): boolean {
    return false;
  }
}

/**
 * Whether scripts may call the command, which requires the same reply on all nodes. For PUBLISH, see {@link
 * CallContext}.
 */
function allowed({ flags, write, replyVaries }: DataCommand): boolean {
  if (flags.includes('noscript') || flags.includes('no_multi')) return false;
  return write || replyVaries !== true;
}

export class ScriptCalls implements ScriptHost {
  protocol: 2 | 3 = 2;
  readonly countsAll: boolean;
  readonly isGuarded: boolean;
  readonly usesWholeBudget: boolean;
  readonly hasRedisNumbers: boolean;
  readonly hasServer: boolean;
  readonly followsRedis8: boolean;
  readonly stepLimit: number;
  readonly computeLimit: number;
  stop: RequestStopped | null = null;
  /** See `ScriptRuns`. */
  addedElements = 0;
  readonly random: RedisRandom = new RedisRandom();
  readonly #finder: CommandFinder;
  readonly #context: CallContext;
  readonly #readOnly: boolean;
  /**
   * Whether memory is full. If so, commands that need memory are rejected unless the script has already
   * written.
   */
  /** Ends with the first write, so that a script is not stopped halfway. */
  #full: boolean;
  readonly #isExhausted: boolean;
  /** Permissions of the user who runs the script; null if unrestricted. */
  readonly #permissions: Permissions | null;
  readonly #slots = new Footprint();
  /** Whether calls cost what they charge to the meter, rather than the prices of older log formats. */
  readonly #paysForWork: boolean;
  #wrote = false;
  #callSteps = 0;
  /** Bytes that the script has added to JSON documents. */
  #jsonBytes = 0;

  constructor(finder: CommandFinder, context: Context, script: ScriptLimits) {
    const { readOnly, full, isExhausted, keys } = script;
    for (let at = 0; at < keys.length; at++) this.#slots.add(keys[at] ?? '');
    this.#finder = finder;
    this.countsAll = context.format >= FORMAT_OF.scriptLimits;
    this.isGuarded = context.format >= FORMAT_OF.luaGuards;
    this.usesWholeBudget = context.format >= FORMAT_OF.largeScripts;
    this.hasRedisNumbers = context.format >= FORMAT_OF.redisNumbers;
    this.hasServer = hasNewOptions(context);
    this.followsRedis8 = followsRedis8(context);
    this.#paysForWork = context.format >= FORMAT_OF.stepLimit;
    const initial = this.#paysForWork ? STEP_LIMIT_DEFAULT : FORMAT_8_STEP_LIMIT_DEFAULT;
    this.stepLimit =
      context.format < FORMAT_OF.scriptStepLimit
        ? OLD_STEP_LIMIT
        : inputOf(context, Number(context.meta.get('settings', STEP_LIMIT_SETTING) ?? initial));
    this.computeLimit =
      context.format < FORMAT_OF.computeLimit
        ? 0
        : inputOf(context, Number(context.meta.get('settings', COMPUTE_LIMIT_SETTING) ?? 0));
    this.#context = new CallContext(context, script);
    this.#readOnly = readOnly;
    this.#full = full;
    this.#isExhausted = isExhausted;
    const { user, meta } = context;
    this.#permissions =
      user === null ? null : finder.permissionsOf(user, inputOf(context, meta.get('users', user) ?? null));
    const seed = Math.floor(context.random() * RANGE_32);
    if (context.format < FORMAT_OF.distinctTimes) this.random.seed(seed);
    // The time is unique among the writes of a shard. Reads on different nodes can have the same.
    else this.random.seedUniquely(this.#context.microseconds(), readOnly ? seed : fnv1a(context.shard.name));
  }

  /** Whether a command has written. */
  get wrote(): boolean {
    return this.#wrote;
  }

  get callSteps(): number {
    return this.#callSteps;
  }

  call(args: readonly string[], reply: Recording): string | null {
    reply.clear();
    reply.protocol = this.protocol;
    this.#callSteps = REJECTED_STEPS;
    if ((args[0] ?? '').length > NAME_MAX) return UNKNOWN;
    const command = this.#find(args);
    if (command === undefined) return this.#unknownCommandError(args);
    if (!hasArity(command, args)) return WRONG_ARITY;
    if (!allowed(command)) return NOT_ALLOWED;
    const denial = this.#denial(command, args) ?? this.#slotError(command, args);
    if (denial !== null) return denial;
    this.#requireUnlocked(command, args);
    const { keyspace, databases } = this.#context;
    if (command.write && this.#readOnly) return READ_ONLY;
    if (this.#full && command.flags.includes('denyoom')) return `-${OUT_OF_MEMORY}`;
    if (this.#isExhausted && needsMemory(command, args, keyspace, 'exhausted'))
      throw new RequestStopped('full', 0, OUT_OF_MEMORY);
    this.#callSteps = stepsOf(command);
    // Computed before the command changes its keys.
    const declared = command.scriptSteps?.(command, args, keyspace) ?? 0;
    if (!this.#paysForWork) this.#callSteps += declared;
    const limitsJson = hasNewOptions(this.#context) && this.#context.format < FORMAT_OF.redis8;
    const parsed = limitsJson ? (command.jsonBytes?.(args) ?? 0) : 0;
    this.#callSteps += Math.min(parsed, PARSED_STEPS_MAX);
    if (parsed > 0 && this.#jsonBytes + parsed > JSON_BYTES_MAX) return TOO_MUCH_JSON;
    const before = databases.bytes;
    if (command.write) this.#wrote = true;
    if (this.#full && command.write)
      this.#full = !command.flags.includes('write') && this.#context.format >= FORMAT_OF.dataLimits;
    if (command.feeds !== undefined) this.addedElements += elementsAddedBy(command, args);
    this.#context.extraSteps = 0;
    const { left, undoLeft, steps } = meter;
    // What a read allocates is garbage before the undo log grows again.
    if (!command.write && undoLeft > 0) meter.left += undoLeft;
    meter.work(commandSteps(args));
    // The store may retain the arguments, which are copies made from the interpreter's memory.
    for (let at = 1; at < args.length; at++) meter.charge(stringBytes((args[at] ?? '').length));
    runCommand(command.inScript ?? command, this.#context, args, reply);
    databases.listener?.called?.(command.name, args, keyspace.database, reply.isError());
    if (this.#paysForWork) {
      const common = this.#callSteps + (reply.isError() ? 0 : replySteps(reply));
      const paid = workSteps(meter.steps - steps, common, declared + this.#context.extraSteps);
      this.#callSteps += paid;
      // The interpreter passes all of its steps on to the meter, which must not count these twice.
      meter.steps -= paid;
    } else if (this.countsAll) this.#callSteps += this.#context.extraSteps;
    if (command.write) {
      keyspace.settle();
      meter.requireData(databases.bytes);
      if (parsed > 0) this.#jsonBytes = Math.max(0, this.#jsonBytes + databases.bytes - before);
      this.#callSteps += Math.max(0, databases.bytes - before) / BYTES_PER_STEP;
      if (databases.undo.hasOwnBudget && hasOnlyRemoved(command, databases.bytes - before))
        meter.refund(left, undoLeft);
    }
    // Refund the memory that a read command was charged: all of it becomes garbage once the script has the
    // reply.
    else meter.left = left;
    return null;
  }

  knows(args: readonly string[]): boolean {
    if ((args[0] ?? '').length > NAME_MAX) return false;
    const name = (args[0] ?? '').toLowerCase();
    if (this.#find(args) !== undefined || this.#isNodeLocal(name)) return true;
    return args.length === 1 && this.#finder.isContainer(name, this.#context.format);
  }

  hasArity(args: readonly string[]): boolean {
    const command = this.#find(args);
    return command === undefined || hasArity(command, args);
  }

  permits(args: readonly string[]): boolean {
    if (this.#permissions === null) return true;
    const command = this.#find(args);
    return command !== undefined && this.#permissions.check(command, args, this.#context.database) === null;
  }

  /**
   * Returns the command as it is defined for the entry's format, so that it behaves the same on every node.
   */
  #find(args: readonly string[]): DataCommand | undefined {
    const { format } = this.#context;
    const command = this.#finder.find(args, format);
    return command && commandInFormat(command, format);
  }

  /** Returns the reason why the user who runs the script may not run this command, or null. */
  #denial(command: DataCommand, args: readonly string[]): string | null {
    if (this.#permissions === null) return null;
    const denial = this.#permissions.check(command, args, this.#context.database);
    if (denial !== null) {
      const object = denial.reason === 'command' ? command.name : (args[denial.position] ?? '');
      const user = this.#context.user ?? '';
      this.#context.denied(user, denial.reason, object);
      if (!this.followsRedis8) return DENIALS_BEFORE_FORMAT_8[denial.reason];
      return `ACL failure in script: ${describeDenial(denial.reason, user, command.name)}`;
    }
    const option = this.#permissions.deniedOptionOfSort(command, args, this.#context.database);
    return option === null ? null : `-${sortDenialText(option)}`;
  }

  /**
   * Checks that a script only accesses the slot of its declared keys. If it declared none, the first key that
   * it accesses determines the slot.
   */
  #slotError(command: DataCommand, args: readonly string[]): string | null {
    const { databases, shard, meta } = this.#context;
    const { slot: before } = this.#slots;
    if (coversAllKeys(command)) {
      const matched = this.#slotOfPattern(command, args);
      if (matched !== before) databases.listener?.scriptNeedsOneShard?.(command.name, 'inScript');
      if (!this.#mayCover(matched)) return limitMessage(LIMIT_ERRORS.scriptAllShards, command.name);
    }
    // The script has already accessed several slots, which was reported then. Unless this shard requires a
    // single slot per request, there is nothing more to check.
    if (before === SEVERAL_SLOTS && !shard.isStrict(meta)) return null;
    const { slot, first, other } = this.#slots.addCall(command, args);
    if (slot === SEVERAL_SLOTS) databases.listener?.crossedSlots?.(first, other);
    else if (before === NO_SLOT && slot >= 0)
      databases.listener?.scriptNeedsOneShard?.(command.name, 'undeclaredKey');
    const refused = slot === SEVERAL_SLOTS ? shard.isStrict(meta) : slot >= 0 && !shard.owns(slot);
    // Which other slots the shard owns may change between the trial and the commit of a transaction.
    const { transactions } = shard;
    const isOutside =
      transactions.running !== null && slot !== NO_SLOT && transactions.lockOf(slot) !== transactions.running;
    if (!refused && !isOutside) return null;
    this.#slots.slot = before;
    return slot === SEVERAL_SLOTS || isOutside ? OTHER_SLOT : OTHER_SHARD;
  }

  #slotOfPattern(command: DataCommand, args: readonly string[]): number | null {
    const key = this.#context.format < FORMAT_OF.slotPatterns ? null : keyOfPattern({ command, args });
    return key === null ? null : keySlot(key);
  }

  /** Whether a command may run that needs all keys of the slot or, for null, of the cluster. */
  #mayCover(slot: number | null): boolean {
    const { shard, format } = this.#context;
    if (!shard.hasOthers || format < FORMAT_OF.shardWideCalls) return true;
    // Its steps and cursor depend on the keys of unlocked slots, so a commit could differ from its trial.
    if (format < FORMAT_OF.slotPatterns || shard.transactions.running !== null) return false;
    return slot === null ? without(ALL_SLOTS, shard.slots).length === 0 : shard.owns(slot);
  }

  /** Stops the script at a locked slot. The leader can't foresee this if the script has declared no keys. */
  #requireUnlocked(command: DataCommand, args: readonly string[]): void {
    const { transactions } = this.#context.shard;
    if (transactions.size === 0 || transactions.running !== null) return;
    const slot = this.#slotOfPattern(command, args);
    if (
      slot === null ? isCallLocked(transactions, { command, args }) : transactions.lockOf(slot) !== undefined
    )
      throw new RequestStopped('locked', 0, SLOT_LOCKED);
  }

  #isNodeLocal(name: string): boolean {
    return NODE_LOCAL.has(name) || this.#context.format >= (NODE_LOCAL_SINCE.get(name) ?? Infinity);
  }

  #unknownCommandError(args: readonly string[]): string {
    const name = (args[0] ?? '').toLowerCase();
    if (this.#isNodeLocal(name)) return NOT_ALLOWED;
    return args.length === 1 && this.#finder.isContainer(name, this.#context.format) ? WRONG_ARITY : UNKNOWN;
  }
}
