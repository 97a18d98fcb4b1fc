/** Compares the permissions of two users by their effect. */
import { literalPrefixOf } from '../base/glob.ts';
import { Allowed } from './allowed.ts';
import type { Catalogue } from './catalogue.ts';
import { READ, type Selector, type UserRules, WRITE } from './rules.ts';

export const ACCESS_KINDS = ['commands', 'keys', 'channels', 'databases'] as const;
export type AccessKind = (typeof ACCESS_KINDS)[number];

/** Names of commands, patterns, or numbers of databases. `*` stands for all. */
export type Access = Readonly<Record<AccessKind, readonly string[]>>;

/**
 * Returns what `one` allows and `other` may not. It errs only by reporting too much: a selector must be
 * covered by a single one, and a pattern by the same pattern or by a prefix of it with a star.
 */
export function missingAccess(catalogue: Catalogue, one: UserRules, other: UserRules): Access {
  const sizeOf = (access: Access): number => Object.values(access).flat().length;
  const missing = one.selectors
    .filter((selector) => allowsAny(catalogue, selector))
    .flatMap((selector) =>
      other.selectors
        .map((candidate) => missingIn(catalogue, selector, candidate))
        .sort((first, second) => sizeOf(first) - sizeOf(second))
        .slice(0, 1),
    );
  const allOf = (kind: AccessKind): string[] => [...new Set(missing.flatMap((access) => access[kind]))];
  return {
    commands: allOf('commands'),
    keys: allOf('keys'),
    channels: allOf('channels'),
    databases: allOf('databases'),
  };
}

function allowsAny(catalogue: Catalogue, selector: Selector): boolean {
  return commandsOf(catalogue, selector).size > 0;
}

function missingIn(catalogue: Catalogue, one: Selector, other: Selector): Access {
  const kept = commandsOf(catalogue, other);
  const grantsOf = ({ keys }: Selector): [string, number][] => [...(keys ?? [['*', READ | WRITE]])];
  // A command such as INCR needs one pattern that allows both reading and writing.
  const allowsKeys = (pattern: string, needed: number): boolean =>
    grantsOf(other).some(([wider, granted]) => (granted & needed) === needed && covers(wider, pattern));
  // PSUBSCRIBE needs the very same pattern.
  const allowsChannels = (pattern: string): boolean =>
    other.channels === null ||
    [...other.channels].some((wider) =>
      literalPrefixOf(pattern) === pattern ? covers(wider, pattern) : wider === pattern,
    );
  return {
    commands: [...commandsOf(catalogue, one)].filter(
      (name) => !kept.has(name) && !kept.has(name.replace(/ .*/s, '')),
    ),
    keys: grantsOf(one).flatMap(([pattern, granted]) => (allowsKeys(pattern, granted) ? [] : pattern)),
    channels: [...(one.channels ?? ['*'])].filter((pattern) => !allowsChannels(pattern)),
    databases:
      other.databases === null
        ? []
        : (one.databases?.filter((each) => other.databases?.includes(each) !== true).map(String) ?? ['*']),
  };
}

/** A command that is allowed only with a first argument is listed with it, after a space. */
function commandsOf(catalogue: Catalogue, { commands }: Selector): Set<string> {
  const { bits, firstArguments } = new Allowed(catalogue, commands.values());
  return new Set(
    catalogue.all.flatMap(({ id, spec: { name, flags }, subcommands }) => {
      if (subcommands.length > 0 || flags.includes('no_auth')) return [];
      if (bits[id] === 1) return name;
      return firstArguments.get(id)?.map((argument) => `${name} ${argument.toLowerCase()}`) ?? [];
    }),
  );
}

function covers(wider: string, pattern: string): boolean {
  const prefix = literalPrefixOf(wider);
  return wider === pattern || (wider === `${prefix}*` && literalPrefixOf(pattern).startsWith(prefix));
}
