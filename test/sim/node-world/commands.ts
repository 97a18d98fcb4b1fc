/**
 * Generates commands for all data types: those that the differential test also sends to Redis, and those that
 * Redis 7.0 does not have or whose replies are not reproducible. Examples of the latter are keys and fields
 * that expire during a run, random choices, Bloom filters, settings, and commands over all keys.
 *
 * The replies are not checked. Instead, every node must reach the same state, whether it applied the entries
 * live, restored a snapshot or replayed its log.
 */
import { hasArity } from '../../../src/store/arity.ts';
import { type Call, keysOf, mayWait } from '../../../src/store/command.ts';
import { EVICTION_POLICIES } from '../../../src/store/replicated/settings.ts';
import { dataCommandOf } from '../../../src/store/table.ts';
import { commandOf, type Group, Source } from '../../differential/group.ts';
import { loadGroups } from '../../differential/groups.ts';
import { documents } from '../../soak/replicas/json.ts';

const DIFFERENTIAL: readonly Group[] = [...(await loadGroups()).values()];

/**
 * Picks the key for a Bloom filter command. There are few keys, so that commands interact. One key is not
 * used by any other type, so that its filter lives long enough to grow.
 */
function filter(source: Source): string {
  return source.chance(0.7) ? 'bloom' : source.key();
}

const items = (source: Source): string[] => source.some(() => `item ${source.below(200)}`, 20);

const BLOOM: Group = {
  name: 'bloom',
  commands: [
    (source) => ['BF.ADD', filter(source), source.value()],
    (source) => ['BF.MADD', filter(source), ...items(source)],
    (source) => ['BF.INSERT', filter(source), 'CAPACITY', '10', 'ITEMS', ...items(source)],
    (source) => ['BF.RESERVE', filter(source), '0.01', String(1 + source.below(50)), 'EXPANSION', '2'],
    (source) => ['BF.EXISTS', filter(source), `item ${source.below(200)}`],
    (source) => ['BF.INFO', filter(source)],
    (source) => ['BF.SCANDUMP', filter(source), '0'],
    (source) => ['COPY', filter(source), source.key(), 'REPLACE'],
  ],
};

/**
 * Commands that make random choices, which must be the same on all nodes. Idempotent writes also store the
 * replies of their reads, so those are compared too.
 */
const RANDOM_CHOICES: Group = {
  name: 'random choices',
  commands: [
    // The keys that all groups share rarely hold a set with several members.
    (source) => ['SADD', 'choices', ...source.some(() => source.member(), 8)],
    () => ['SPOP', 'choices'],
    (source) => ['SPOP', 'choices', String(source.below(4))],
    (source) => ['SRANDMEMBER', 'choices', source.small()],
    (source) => ['HSET', source.key(), ...source.some(() => [source.member(), source.value()], 4)],
    (source) => ['HRANDFIELD', source.key(), source.small(), 'WITHVALUES'],
    (source) => ['ZADD', source.key(), ...source.some(() => [source.small(), source.member()], 4)],
    (source) => ['ZRANDMEMBER', source.key(), source.small()],
    (source) => ['XADD', source.key(), 'MAXLEN', '~', '20', '*', 'field', source.value()],
    () => ['RANDOMKEY'],
  ],
};

/** Scripts that try to leak time, randomness or process state into the store. */
const NONDETERMINISTIC: readonly string[] = [
  'return redis.call("set", KEYS[1], tostring(math.random()))',
  'return redis.call("set", KEYS[1], table.concat(redis.call("time"), "."))',
  'return redis.call("set", KEYS[1], tostring({}) .. tostring(next))',
  'return redis.call("xadd", KEYS[1], "*", "by", "a script")',
  'return redis.call("spop", KEYS[1])',
  'return redis.call("set", KEYS[1], tostring(redis.call("randomkey")))',
  'return redis.call("set", KEYS[1], tostring(redis.call("pttl", KEYS[2])))',
  'return redis.call("set", KEYS[1], cjson.encode(redis.call("scan", 0)))',
  'local a = {} for i = 1, 20 do a["k" .. i * 7] = i end local b = {} for k in pairs(a) do b[#b + 1] = k end ' +
    'return redis.call("set", KEYS[1], table.concat(b))',
  'redis.call("rpush", KEYS[1], "half") return redis.call("incr", KEYS[1])',
  'local a = {} for i = 1, 2000 do a[i] = ("x"):rep(100) end return redis.call("incrby", KEYS[1], collectgarbage("count") > 0 and #a or 0)',
];

const SCRIPTS: Group = {
  name: 'nondeterministic scripts',
  commands: [
    (source) => ['EVAL', source.pick(NONDETERMINISTIC), '2', source.key(), source.key()],
    (source) => ['SADD', source.key(), ...source.some(() => source.member(), 8)],
    (source) => ['SCRIPT', 'LOAD', source.pick(NONDETERMINISTIC)],
    (source) => ['FUNCTION', 'LOAD', 'REPLACE', asLibrary(source.pick(NONDETERMINISTIC))],
    (source) => ['FCALL', 'fate', '2', source.key(), source.key()],
    // Runs with the permissions that the user has at this position in the log.
    (source) => ['kvorum.as', 'ann', 'EVAL', source.pick(NONDETERMINISTIC), '2', source.key(), source.key()],
    (source) => [
      'ACL',
      'SETUSER',
      'ann',
      source.pick(['~*', 'resetkeys', '+@all', '-@write', '+@fast', '-spop']),
    ],
    (source) => ['ACL', 'DELUSER', source.pick(['ann', 'bob'])],
  ],
};

/**
 * Scripts that may leave state behind in the process that runs them: they hit one of the limits, fail, or are
 * large.
 */
const HOSTILE: readonly string[] = [
  'while true do end',
  'while true do pcall(error, "again") end',
  'while true do redis.call("incr", KEYS[1]) end',
  'local function f() return 1 + f() end return f()',
  'local function f() return pcall(f) end return f()',
  'local t = {} for i = 1, 300 do t = {t} end return t',
  'local t = {} for i = 1, 3000 do t = {t} end return cjson.encode(t)',
  'local s = ("x"):rep(2^20) return #(s .. s .. s .. s)',
  'local t = {} while true do t[#t + 1] = {} end',
  'return ("x"):rep(5000)',
  'local t = {} for i = 1, 2000 do t[i] = i end return t',
  'return redis.call("set", KEYS[1], ("x"):rep(20000))',
  'error("a line\\r\\n+OK and\\0more")',
  'error(nil)',
  'error(setmetatable({}, {__tostring = error}))',
  'return redis.error_reply("-ODD \\r\\n text")',
  'return {err = ("long "):rep(2000)}',
  'return redis.call("no such command", KEYS[1])',
  'return {redis.pcall("incr", KEYS[1], "too", "many"), redis.pcall("lpush", KEYS[1], 1), 1}',
  'return )',
  '#!lua flags=no-writes\nreturn redis.call("set", KEYS[1], 1)',
  '#!lua flags=no such flag\nreturn 1',
];

/**
 * Small scripts that run after the hostile ones and would be affected by any state that those left behind.
 */
const HARMLESS: readonly string[] = [
  'return redis.call("incr", KEYS[1])',
  'return redis.call("append", KEYS[1], tostring(#ARGV))',
  'return redis.call("rpush", KEYS[1], cjson.encode({1, {a = 2}}), cmsgpack.pack({KEYS[2]}))',
];

/**
 * Picks only a few scripts per client, so that each one runs into the state that the others left behind.
 * Effects of a fresh process show only for the first scripts that it runs.
 */
function hostileScripts(all: Source): Group {
  const few = [all.pick(HOSTILE), all.pick(HOSTILE), all.pick(HARMLESS)];
  const commands: readonly Group['commands'][number][] = [
    (source) => ['FUNCTION', 'LOAD', 'REPLACE', asLibrary(source.pick(few))],
    (source) => ['FCALL', 'fate', '2', source.key(), source.key()],
    (source) => ['FCALL', 'fate', '2', source.key(), source.key()],
    (source) => ['EVAL', source.pick(HARMLESS), '2', source.key(), source.key()],
    (source) => ['EVAL', source.pick(few), '2', source.key(), source.key()],
    (source) => ['FUNCTION', 'LOAD', 'REPLACE', `#!lua name=wrong\n${source.pick(few)}`],
    (source) => ['SCRIPT', 'LOAD', source.pick(few)],
    (source) => [source.pick(['SCRIPT', 'FUNCTION']), 'FLUSH'],
  ];
  return { name: 'hostile scripts', commands: commands.slice(0, 4 + all.below(5)) };
}

function asLibrary(script: string): string {
  const body = script.replaceAll('KEYS', 'keys');
  return `#!lua name=fates\nredis.register_function("fate", function(keys, args) ${body} end)`;
}

/** Commands with a TTL of up to `lifeMs`. */
function deadlines(lifeMs: number): Group {
  const life = (source: Source): string => String(1 + source.below(lifeMs));
  const fields = (source: Source): string[] => {
    const names = source.some(() => source.member());
    return ['FIELDS', String(names.length), ...names];
  };
  const pairs = (source: Source): string[] => {
    const names = source.some(() => source.member());
    return ['FIELDS', String(names.length), ...names.flatMap((name) => [name, source.value()])];
  };
  return {
    name: 'deadlines',
    commands: [
      (source) => ['PEXPIRE', source.key(), life(source)],
      (source) => ['PEXPIRE', source.key(), life(source), source.pick(['NX', 'XX', 'GT', 'LT'])],
      (source) => ['PERSIST', source.key()],
      (source) => ['SET', source.key(), source.value(), 'PX', life(source)],
      (source) => ['GETEX', source.key(), 'PX', life(source)],
      (source) => ['PTTL', source.key()],
      (source) => ['HSET', source.key(), ...source.some(() => [source.member(), source.value()], 6)],
      (source) => ['HPEXPIRE', source.key(), life(source), ...fields(source)],
      (source) => ['HPEXPIRE', source.key(), life(source), ...fields(source)],
      (source) => [
        'HPEXPIRE',
        source.key(),
        life(source),
        source.pick(['NX', 'XX', 'GT', 'LT']),
        ...fields(source),
      ],
      (source) => ['HPERSIST', source.key(), ...fields(source)],
      (source) => ['HPTTL', source.key(), ...fields(source)],
      (source) => ['HGETDEL', source.key(), ...fields(source)],
      (source) => ['HGETEX', source.key(), 'PX', life(source), ...fields(source)],
      (source) => ['HSETEX', source.key(), 'PX', life(source), ...pairs(source)],
      (source) => ['RENAME', source.key(), source.key()],
      (source) => ['COPY', source.key(), source.key(), 'REPLACE'],
    ],
  };
}

/**
 * CONFIG SET, mostly with values that soon cause evictions. `heldBytes` returns the current memory usage of
 * keys and values.
 */
function settings(wild: boolean, heldBytes: () => number): Group {
  const policies = EVICTION_POLICIES.filter((policy) => wild || !policy.startsWith('allkeys'));
  return {
    name: 'settings',
    commands: [
      () => ['CONFIG', 'SET', 'maxmemory', '0'],
      (source) => [
        'CONFIG',
        'SET',
        'maxmemory',
        String(Math.ceil((heldBytes() * (50 + source.below(60))) / 100)),
        'maxmemory-policy',
        source.pick(policies),
      ],
      (source) => ['CONFIG', 'SET', 'maxmemory-samples', String(1 + source.below(10))],
      (source) => ['CONFIG', 'SET', 'notify-keyspace-events', source.pick(['', 'KEA', 'Ex'])],
      (source) => ['PUBLISH', 'channel', source.value()],
    ],
  };
}

const database = (source: Source): string => String(source.below(4));

const DATABASES: Group = {
  name: 'databases',
  commands: [
    (source) => ['MOVE', source.key(), database(source)],
    (source) => ['COPY', source.key(), source.key(), 'DB', database(source), 'REPLACE'],
    (source) => ['SWAPDB', database(source), database(source)],
    (source) => [
      'EVAL',
      'redis.call("select", ARGV[1]) return redis.call("rpush", KEYS[1], 1)',
      '1',
      source.key(),
      database(source),
    ],
  ],
};

const ALL_KEYS: Group = {
  name: 'all keys',
  commands: [() => ['FLUSHALL'], () => ['FLUSHDB', 'ASYNC'], () => ['DBSIZE'], () => ['KEYS', '*']],
};

export interface CommandOptions {
  readonly seed: number;
  /** Commands may touch any key, including those of the clients whose replies are checked. */
  readonly wild: boolean;
  /** Generates mostly scripts and functions. */
  readonly scripting: boolean;
  /** Maximum TTL of keys and fields, in ms. */
  readonly lifeMs: number;
  readonly heldBytes: () => number;
}

/** One request of a client. */
export type GeneratedRequest =
  | { readonly kind: 'command'; readonly call: Call; readonly waits: boolean }
  | { readonly kind: 'transaction'; readonly calls: readonly Call[] };

/** Groups that every client uses. */
const ALWAYS: readonly string[] = ['basics', 'deadlines'];

/** Matches the keys of the clients whose replies are all checked. */
const CHECKED_KEY = /^[a-z]\d/;

export class Commands {
  readonly #source: Source;
  readonly #wild: boolean;
  readonly #usual: readonly Group[];
  readonly #rare: readonly Group[];

  constructor({ seed, wild, scripting, lifeMs, heldBytes }: CommandOptions) {
    const source = new Source(seed);
    this.#source = source;
    this.#wild = wild;
    const hostile = hostileScripts(source);
    const all = [
      ...DIFFERENTIAL,
      BLOOM,
      documents,
      DATABASES,
      RANDOM_CHOICES,
      SCRIPTS,
      hostile,
      deadlines(lifeMs),
    ];
    // Each client uses only a few groups, because commands then interact more often.
    this.#usual = scripting
      ? [hostile]
      : all.filter(({ name }) => ALWAYS.includes(name) || source.chance(0.3));
    this.#rare = [settings(wild, heldBytes), ...(wild ? [ALL_KEYS] : [])];
  }

  next(): GeneratedRequest {
    const source = this.#source;
    if (source.chance(0.12)) {
      const calls = Array.from({ length: 1 + source.below(4) }, () => this.#call());
      const queued = calls.filter(({ command }) => !command.flags.includes('no_multi'));
      if (queued.length > 0) return { kind: 'transaction', calls: queued };
    }
    const call = this.#call();
    return { kind: 'command', call, waits: mayWait(call.command, call.args) };
  }

  /** Returns a command that passes a node's name and arity checks. */
  #call(): Call {
    const source = this.#source;
    for (;;) {
      const args = commandOf(source.pick(source.chance(0.03) ? this.#rare : this.#usual), source);
      const command = dataCommandOf(args);
      if (command === undefined || !hasArity(command, args)) continue;
      if (!this.#wild && keysOf(command, args).some((key) => CHECKED_KEY.test(key))) continue;
      if (!this.#wild && command.name === 'swapdb' && args.includes('0')) continue;
      return { command, args };
    }
  }
}
