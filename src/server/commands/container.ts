/** Commands with subcommands, and functions that declare the commands of this folder. */
import { versionNumber } from '../../store/base/redis-version.ts';
import type { DataCommand } from '../../store/command.ts';
import { NO_KEYS } from '../../store/commands/positions.ts';
import { complete, type Row } from '../../store/commands/rows.ts';
import { wrongArity } from '../../store/errors.ts';
import { actionOf, auditKindOf } from '../activity/audit.ts';
import type { LocalCommand } from './context.ts';

/** The declaration of a local command, without the fields that are shared by a whole file or are derived. */
export type LocalSpec = Row<LocalCommand>;

/** Fills in the default and derived fields of declarations. Few of these commands take keys. */
export function localCommands(group: string, specs: readonly LocalSpec[]): readonly LocalCommand[] {
  return specs.map((spec) =>
    complete({
      kind: 'local',
      keys: NO_KEYS,
      group,
      ...spec,
      run: spec.audit === undefined ? spec.run : audited(spec),
    }),
  );
}

/** Returns a handler that also logs the call in the audit trail, unless it is rejected immediately. */
function audited(spec: LocalSpec): LocalCommand['run'] {
  return (connection, args, reply) => {
    const { activity } = connection.port.engine;
    const { errorCount } = activity;
    spec.run(connection, args, reply);
    const kind = auditKindOf(spec, args);
    if (kind !== null && activity.errorCount === errorCount)
      activity.audit.log({ kind, action: actionOf(spec, args), outcome: 'started' }, connection);
  };
}

/** The declaration of a subcommand. Its name does not include the container's. */
export type SubcommandSpec = LocalSpec;

/** Gives each declaration the fields of `defaults` that it does not have itself. */
export function withDefaults<Field extends keyof LocalSpec>(
  defaults: Pick<LocalSpec, Field>,
  specs: readonly (Omit<LocalSpec, NoInfer<Field>> & Partial<LocalSpec>)[],
): LocalSpec[] {
  return specs.map((spec) => ({ ...defaults, ...spec }) as LocalSpec);
}

/**
 * Declares a write that this node checks before the write goes into the log. `proposal` returns the call
 * that is proposed, or the error. So neither a password nor a write that is certain to fail reaches the log.
 */
export function proposing(
  command: DataCommand,
  proposal: NonNullable<LocalSpec['proposal']>,
): SubcommandSpec {
  const { name, arity, flags, categories, usage, summary, differs, since, complexity } = command;
  return {
    name: name.slice(name.indexOf('|') + 1),
    arity,
    flags,
    categories,
    ...(usage === undefined ? {} : { usage }),
    summary,
    ...(differs === undefined ? {} : { differs }),
    since,
    complexity,
    consistency: 'cluster',
    proposal,
    run(connection, args, reply) {
      const call = proposal(connection.port.users, args);
      if (typeof call === 'string') reply.error(call);
      else connection.submit(call.command, call.args);
    },
  };
}

type Usual = 'arity' | 'flags' | 'complexity' | 'consistency' | 'run';

/** A container without `run` returns an arity error when it is called without a subcommand. */
export type ContainerSpec = Omit<LocalSpec, Usual | 'subcommands'> & Partial<Pick<LocalSpec, Usual>>;

/**
 * Declares a container and its subcommands; HELP is generated from their summaries. `run`: handles the
 * container without a subcommand, if that is valid. `data`: subcommands that go through the log or read from
 * it, with their full names. `helpCategories`: categories of HELP, besides `slow`. HELP inherits the
 * container's `early` flag.
 */
export function container(
  group: string,
  spec: ContainerSpec,
  subcommands: readonly SubcommandSpec[],
  data: readonly DataCommand[] = [],
  helpCategories: readonly string[] = [],
): LocalCommand {
  const help: SubcommandSpec = {
    name: 'help',
    consistency: 'node',
    arity: 2,
    flags: ['loading', 'stale'],
    ...(spec.early === undefined ? {} : { early: spec.early }),
    categories: ['slow', ...helpCategories],
    summary: 'Lists these subcommands.',
    since: versionNumber(spec.since) > versionNumber('5.0.0') ? spec.since : '5.0.0',
    complexity: 'O(1)',
    run(_session, _args, reply) {
      reply.array(lines.length);
      for (const line of lines) reply.simple(line);
    },
  };
  const all = [...subcommands, help];
  const lines = [
    `${spec.name.toUpperCase()} <subcommand> [<argument> ...], where <subcommand> is one of:`,
    ...[
      ...data.map((sub) => ({ ...sub, name: sub.name.slice(spec.name.length + 1) })),
      ...all.filter(({ absent }) => absent !== true),
    ].flatMap(({ name, usage, summary }) => [
      usage === undefined ? name.toUpperCase() : `${name.toUpperCase()} ${usage}`,
      `    ${summary}`,
    ]),
  ];
  const row = {
    kind: 'local' as const,
    keys: NO_KEYS,
    group,
    arity: -2,
    consistency: 'node' as const,
    flags: [],
    categories: ['slow'],
    complexity: 'that of the subcommand',
    run: ((_session, _args, reply) => reply.error(wrongArity(spec.name))) satisfies LocalCommand['run'],
    ...spec,
    subcommands: [
      ...data,
      ...localCommands(
        group,
        all.map((sub) => ({ ...sub, name: `${spec.name}|${sub.name}` })),
      ),
    ],
  };
  return complete(row);
}
