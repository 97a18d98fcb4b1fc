import { expect, test } from 'vitest';
import { keyedCall } from '../embedded/atomic/operation.ts';
import { withOneDatabase } from '../store/commands/databases.ts';
import { dataCommands, dataSubcommands } from '../store/table.ts';
import { KEYED_COMMANDS, keyedCommand, mayWrite } from './command-keys.ts';

const ALL = [...dataCommands.values(), ...dataSubcommands.values()];
/** Arguments that suit counted keys, streams and destinations. */
const TAILS = [
  'a b c d e f g h i j k l',
  '2 a b c d e f g h',
  'a 2 b c d e f g h',
  'GROUP g c COUNT 1 STREAMS a b 0 0',
  'COUNT 1 STREAMS a b 0 0',
  'a b c d e f STORE g STOREDIST store',
].map((tail) => tail.split(' '));

/** Returns the arguments with the library's prefix on their keys; null if the library rejects them. */
function prefixed(args: readonly string[]): readonly string[] | null {
  try {
    return keyedCall('p:', args).args;
  } catch {
    return null;
  }
}

test('finds the same keys as the library, in the same commands', () => {
  const accepted = new Set<string>();
  for (const { name, arity } of ALL)
    for (const tail of TAILS) {
      const args = [...name.split('|'), ...tail].slice(0, arity > 0 ? arity : Infinity);
      const expected = prefixed(args);
      // The argument of SPUBLISH is a channel, and the keys of XREAD are undefined without STREAMS.
      if (expected === null || name === 'spublish' || (name.startsWith('xread') && !isValidRead(args)))
        continue;
      accepted.add(name);
      expect(keyedCommand('p:', args).args).toEqual(expected);
    }
  expect([...KEYED_COMMANDS.keys()].toSorted()).toEqual([...accepted].toSorted());
});

function isValidRead([name, option]: readonly string[]): boolean {
  return option === (name === 'xread' ? 'COUNT' : 'GROUP');
}

test('never takes a write for a read', () => {
  for (const { name, write } of ALL)
    if (write || (KEYED_COMMANDS.has(name) && !withOneDatabase.has(name)))
      expect(mayWrite(name.split('|')), name).toBe(write);
});
