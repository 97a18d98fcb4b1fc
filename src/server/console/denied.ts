/** Tells the page what its user may not do, so that it offers only the rest. Leaves no trace in ACL LOG. */
import type { User } from '../access/users.ts';
import type { Command } from '../commands/context.ts';
import { named } from '../commands/table.ts';
import { OFFERED_COMMANDS, type OfferedCommand } from './views.ts';

/** A pattern with one of these characters need not match its own text. */
const CLASS_OR_ESCAPE = /[[\\]/;

function denialOf({ permissions }: User, name: OfferedCommand, key: string, database: number): string | null {
  const words = name.split('|');
  const command = named(words) as Command;
  const rest = Array.from({ length: Math.abs(command.arity) - words.length }, () => key);
  return permissions.check(command, [...words, ...rest], database)?.reason ?? null;
}

export function deniedOnKey(user: User, key: string, database: number): OfferedCommand[] {
  return OFFERED_COMMANDS.filter((name) => user.restricted && denialOf(user, name, key, database) !== null);
}

/** Returns the commands that the user may run on no key of any database. */
export function deniedEverywhere(user: User): OfferedCommand[] {
  if (!user.restricted) return [];
  const samples = user.rules.selectors.flatMap(({ keys, databases }) =>
    ['', ...(keys?.keys() ?? [])].map((pattern) => ({ pattern, database: databases?.[0] ?? 0 })),
  );
  return OFFERED_COMMANDS.filter((name) =>
    samples.every(({ pattern, database }) => {
      const reason = denialOf(user, name, pattern, database);
      return reason === 'key' ? !CLASS_OR_ESCAPE.test(pattern) : reason !== null;
    }),
  );
}
