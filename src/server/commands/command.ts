/** COMMAND: reports the command table to clients. */
import type { CommandSpec } from '../../store/command.ts';
import { type KeySpec, hasKeys, keyReferences } from '../../store/key-specs.ts';
import { SYNTAX_ERROR, rejectWith } from '../../store/errors.ts';
import { matchesGlob } from '../../store/base/glob.ts';
import type { ReplyWriter } from '../../store/reply.ts';
import { hasArity } from '../../store/arity.ts';
import { type Argument, argumentsOf } from './arguments.ts';
import type { Command, CommandTable, LocalCommand, ClientConnection } from './context.ts';
import { container, withDefaults } from './container.ts';
import { MODULES } from './modules.ts';
import { asSet, type ReplyFields, type ReplyValue, type Write, writeValue } from './reply-value.ts';
import { routingTips } from './tips.ts';

const shared = {
  consistency: 'node',
  early: true,
  flags: ['loading', 'stale'],
  categories: ['slow', 'connection'],
  complexity: 'O(n) in the commands asked for',
} as const;

export const commandCommands: readonly LocalCommand[] = [
  container(
    'server',
    {
      name: 'command',
      early: true,
      arity: -1,
      flags: ['loading', 'stale'],
      categories: ['slow', 'connection'],
      summary: 'Describes all commands: arity, flags, key positions and categories',
      differs: 'Lists only supported commands.',
      since: '2.8.13',
      complexity: 'O(n) in the commands',
      run: info,
    },
    withDefaults(shared, [
      {
        name: 'count',
        arity: 2,
        summary: 'Returns the number of commands.',
        since: '2.8.13',
        complexity: 'O(1)',
        run: (connection, _args, reply) => reply.integer(allOf(connection.port.commands).length),
      },
      {
        name: 'info',
        usage: '[<command-name> ...]',
        arity: -2,
        summary: 'Returns arity, flags, key positions and categories of the given commands, or of all.',
        since: '2.8.13',
        run: info,
      },
      {
        name: 'docs',
        usage: '[<command-name> ...]',
        arity: -2,
        summary: 'Returns the documentation of the given commands, or of all.',
        differs:
          'Arguments follow the usages on this page: they have no versions, and alternatives and blocks have other names.',
        since: '7.0.0',
        run: docs,
      },
      {
        name: 'list',
        usage: '[FILTERBY (MODULE <module-name>|ACLCAT <category>|PATTERN <pattern>)]',
        arity: -2,
        summary: 'Lists the names of all commands, or of those that match a filter.',
        since: '7.0.0',
        run: list,
      },
      {
        name: 'getkeys',
        usage: '<command> [<arg> ...]',
        arity: -3,
        summary: 'Returns the keys among the arguments of a command.',
        since: '2.8.13',
        complexity: 'O(n) in the arguments',
        run: getKeys(false),
      },
      {
        name: 'getkeysandflags',
        usage: '<command> [<arg> ...]',
        arity: -3,
        summary: 'Returns the keys among the arguments of a command, with flags for how it uses each key.',
        since: '7.0.0',
        complexity: 'O(n) in the arguments',
        run: getKeys(true),
      },
    ]),
    [],
    ['connection'],
  ),
];

/** Returns every command once; the table holds each under two names. */
const listed = new WeakMap<CommandTable, readonly Command[]>();

function allOf(commands: CommandTable): readonly Command[] {
  return listed.getOrInsertComputed(commands, () =>
    [...new Set(commands.values())].filter(({ absent }) => absent !== true),
  );
}

function subcommandsOf(command: CommandSpec): readonly CommandSpec[] {
  return (command.subcommands ?? []).filter(({ absent }) => absent !== true);
}

/** Finds a command by its name in any case, a subcommand as `container|name`. */
function find(commands: CommandTable, name: string): CommandSpec | undefined {
  const wanted = name.toLowerCase();
  const [first = ''] = wanted.split('|', 1);
  const command = commands.get(first);
  if (command === undefined || command.absent === true) return undefined;
  if (wanted === first) return command;
  return subcommandsOf(command).find((sub) => sub.name === wanted);
}

/** Returns the command or subcommand that a request names. */
function commandNamed(
  commands: CommandTable,
  [name = '', second]: readonly string[],
): CommandSpec | undefined {
  if (name.includes('|')) return undefined;
  const command = find(commands, name);
  if (command === undefined || second === undefined || subcommandsOf(command).length === 0) return command;
  return find(commands, `${name}|${second}`);
}

// --- INFO --------------------------------------------------------------------------------------------------

/** Returns the commands that the arguments after the subcommand name, or all if there are none. */
function requested(
  { port: { commands } }: ClientConnection,
  args: readonly string[],
): readonly (CommandSpec | undefined)[] {
  return args.length > 2 ? args.slice(2).map((name) => find(commands, name)) : allOf(commands);
}

function info(connection: ClientConnection, args: readonly string[], reply: ReplyWriter): void {
  const specs = requested(connection, args);
  reply.array(specs.length);
  for (const spec of specs) writeValue(reply, spec === undefined ? null : infoOf(connection, spec));
}

function infoOf(connection: ClientConnection, spec: CommandSpec): ReplyValue {
  const {
    proxy,
    port: { shards },
  } = connection;
  return [
    spec.name,
    spec.arity,
    flagSet(spec.flags.filter((flag) => flag !== 'may_replicate')),
    spec.keys.first,
    spec.keys.last,
    spec.keys.step,
    flagSet(spec.categories.map((category) => `@${category}`)),
    asSet(routingTips(spec, proxy, shards?.isSharded === true)),
    asSet(spec.keySpecs.map(keySpecFields)),
    asSet(subcommandsOf(spec).map((subcommand) => infoOf(connection, subcommand))),
  ];
}

/** Describes where the keys are and what is done with them, in the format of Redis 7. */
function keySpecFields({ flags, begin, find, notes }: KeySpec): ReplyFields {
  return { notes, flags: flagSet(flags), begin_search: beginSearchOf(begin), find_keys: findKeysOf(find) };
}

function beginSearchOf(begin: KeySpec['begin']): ReplyFields {
  if (begin === null) return { type: 'unknown', spec: {} };
  if ('index' in begin) return { type: 'index', spec: { index: begin.index } };
  return { type: 'keyword', spec: { keyword: begin.keyword, startfrom: begin.from } };
}

function findKeysOf(find: KeySpec['find']): ReplyFields {
  if (find === null) return { type: 'unknown', spec: {} };
  if ('first' in find)
    return { type: 'keynum', spec: { keynumidx: 0, firstkey: find.first, keystep: find.step } };
  return { type: 'range', spec: { lastkey: find.last, keystep: find.step, limit: find.share } };
}

/** Flags are a set of simple strings. */
function flagSet(flags: readonly string[]): Write {
  return asSet(flags.map((flag) => (reply) => reply.simple(flag)));
}

// --- DOCS --------------------------------------------------------------------------------------------------

function docs(connection: ClientConnection, args: readonly string[], reply: ReplyWriter): void {
  const specs = requested(connection, args).filter((spec) => spec !== undefined);
  writeDocs(specs, reply);
}

function writeDocs(specs: readonly CommandSpec[], reply: ReplyWriter): void {
  reply.map(specs.length);
  for (const spec of specs) {
    const subcommands = subcommandsOf(spec);
    const all = argumentsOf(spec);
    reply.bulk(spec.name);
    writeValue(reply, {
      summary: spec.summary,
      since: spec.since,
      group: spec.group,
      complexity: spec.complexity,
      arguments: all.length > 0 ? all.map(argumentFields) : undefined,
      subcommands: subcommands.length > 0 ? () => writeDocs(subcommands, reply) : undefined,
    });
  }
}

function argumentFields({ name, type, keySpec, token, flags, arguments: inner }: Argument): ReplyFields {
  const shown = flags.length > 0 ? flagSet(flags) : undefined;
  return { name, type, key_spec_index: keySpec, token, flags: shown, arguments: inner?.map(argumentFields) };
}

// --- LIST and GETKEYS --------------------------------------------------------------------------------------

function list(connection: ClientConnection, args: readonly string[], reply: ReplyWriter): void {
  const all = allOf(connection.port.commands).flatMap((command): CommandSpec[] => [
    command,
    ...subcommandsOf(command),
  ]);
  const names = args.length === 2 ? all.map(({ name }) => name) : filtered(all, args);
  writeValue(reply, names ?? rejectWith(SYNTAX_ERROR));
}

/** Returns the names that pass `FILTERBY <filter> <value>`; null if `args` do not have that form. */
function filtered(specs: readonly CommandSpec[], args: readonly string[]): string[] | null {
  const [, , by = '', filter = '', value = ''] = args;
  if (args.length !== 5 || by.toLowerCase() !== 'filterby') return null;
  const wanted = value.toLowerCase();
  switch (filter.toLowerCase()) {
    case 'module': {
      const prefix = MODULES.find(({ name }) => name === value)?.prefix;
      return prefix === undefined
        ? []
        : specs.map(({ name }) => name).filter((name) => name.startsWith(prefix));
    }
    case 'aclcat':
      return specs.filter(({ categories }) => categories.includes(wanted)).map(({ name }) => name);
    case 'pattern':
      return specs.filter(({ name }) => matchesGlob(wanted, name)).map(({ name }) => name);
    default:
      return null;
  }
}

function getKeys(withFlags: boolean): LocalCommand['run'] {
  return ({ port: { commands } }, args, reply) => {
    const request = args.slice(2);
    const command = commandNamed(commands, request);
    if (command === undefined) reply.error('ERR Invalid command specified');
    else if (!hasKeys(command)) reply.error('ERR The command has no key arguments');
    else if (!hasArity(command, request))
      reply.error('ERR Invalid number of arguments specified for command');
    else writeKeys(command, request, withFlags, reply);
  };
}

function writeKeys(
  command: CommandSpec,
  request: readonly string[],
  withFlags: boolean,
  reply: ReplyWriter,
): void {
  const keys = keyReferences(command, request);
  if (keys.length === 0 && !command.flags.includes('no_mandatory_keys'))
    rejectWith('ERR Invalid arguments specified for command');
  reply.array(keys.length);
  for (const { position, flags } of keys) {
    const key = request[position] ?? '';
    writeValue(reply, withFlags ? [key, flagSet(flags)] : key);
  }
}
