/**
 * The commands that put one key of a backup into a running cluster. A single command both checks whether the
 * key exists and creates it, so no write of a client is overwritten in between. That is RESTORE, or RENAMENX
 * for a value that takes several commands and is therefore built under a temporary name.
 */
import { randomBytes } from 'node:crypto';
import { CliError } from '../common/cli-error.ts';
import {
  addingCommands,
  type Command,
  LARGE_BYTES,
  needsMoreThanRestore,
  restoreCommand,
  restoringCommands,
} from '../formats/commands.ts';
import { quoted } from '../formats/format.ts';
import type { FrozenKey } from '../store/keyspace/view.ts';
import { dumpOf } from '../store/rdb/dump.ts';
import { keySlot } from '../store/slots/slot.ts';
import { isString } from '../store/types/value.ts';
import { stagingKeys } from '../formats/staging-keys.ts';

export interface KeyCommands {
  readonly staging: { readonly key: string; readonly commands: Iterable<Command> } | null;
  /** Creates the key. */
  readonly final: Command;
}

/** A hash tag for each slot. */
let tags: readonly string[] | undefined;

export function keyCommandsOf(
  { key, image: { value, expiresAt } }: FrozenKey,
  replaces: boolean,
): KeyCommands {
  const dump = (): string => {
    const payload = dumpOf(value, 0);
    if (payload === null) throw new CliError(`${quoted(key)} is too large to be copied; use kvorum restore`);
    return payload;
  };
  const isLarge = (isString(value) ? value.length : value.bytes) > LARGE_BYTES;
  if (!isLarge && !needsMoreThanRestore(value))
    return {
      staging: null,
      final: ['RESTORE', key, `${expiresAt}`, dump(), 'ABSTTL', ...(replaces ? ['REPLACE'] : [])],
    };
  tags ??= stagingKeys(true);
  const temporary = `kvorum-import:${randomBytes(8).toString('hex')}:{${tags[keySlot(key)]}}`;
  function* build(): Generator<Command> {
    yield* (isLarge ? addingCommands(temporary, value) : null) ??
      restoringCommands(restoreCommand(temporary, dump(), null), value);
    if (expiresAt !== 0) yield ['PEXPIREAT', temporary, `${expiresAt}`];
  }
  return {
    staging: { key: temporary, commands: build() },
    final: [replaces ? 'RENAME' : 'RENAMENX', temporary, key],
  };
}

export function* withFields<Fields>(
  commands: Iterable<Command>,
  fields: Fields,
): Generator<Fields & { args: Command }> {
  for (const args of commands) yield { ...fields, args };
}
