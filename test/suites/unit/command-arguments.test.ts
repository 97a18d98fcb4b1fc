/**
 * Compares the arguments in our COMMAND DOCS, which come from the usages of the command table, with those of
 * Redis.
 */
import { expect, test } from 'vitest';
import { FakeEngine } from '../../../src/server/testing/engine.ts';
import { openPort } from '../../../src/server/testing/port.ts';
import {
  type ArgumentsByCommand,
  argumentsFrom,
  type DocumentedArgument,
  readArguments,
} from '../../differential/command-docs.ts';

/** Commands whose arguments differ on purpose, or whose usage can't express them. */
const DIFFERENT: Readonly<Record<string, string>> = {
  ...Object.fromEntries(
    'bitcount client|list hscan set shutdown xadd xreadgroup zinter zinterstore zrank zrevrank zscan zunion zunionstore'
      .split(' ')
      .map((name) => [name, 'has options from after Redis 7.0']),
  ),
  bitop: 'Redis names no operations',
  'client|kill': 'Redis marks each filter as optional individually',
  'command|getkeys': 'Redis documents no arguments',
  'command|getkeysandflags': 'Redis documents no arguments',
  'config|get': 'a pattern, not only a parameter',
  geohash: 'no member is needed, according to the arity',
  geopos: 'no member is needed, according to the arity',
  geosearch: 'BYRADIUS belongs to the block, not to its first argument',
  geosearchstore: 'BYRADIUS belongs to the block, not to its first argument',
  pfmerge: 'no source is needed, according to the arity',
  replconf: 'Redis documents no arguments',
  xtrim: 'Redis has a block around the strategy, which is not optional as in XADD',
};

async function ours(): Promise<ArgumentsByCommand> {
  const port = await openPort(new FakeEngine());
  return argumentsFrom(`redis://127.0.0.1:${port.settings.port}`);
}

/**
 * Removes everything that a usage does not contain: the version of an argument, and the names of
 * alternatives, blocks and tokens. A block of one argument becomes that argument.
 */
function shapeOf(all: readonly DocumentedArgument[]): unknown[] {
  return all.map((one): unknown => {
    const { type, key_spec_index, token, flags = [], arguments: inner = [] } = one;
    const [first] = inner;
    if (type === 'block' && first !== undefined && inner.length === 1 && first.token === undefined)
      return shapeOf([
        { ...first, ...(token === undefined ? {} : { token }), flags: [...flags, ...(first.flags ?? [])] },
      ])[0];
    const name = ['oneof', 'block', 'pure-token'].includes(type) ? '' : one.name.replaceAll('_', '-');
    return { name, type, key_spec_index, token, flags, arguments: shapeOf(inner) };
  });
}

test('the documented arguments match those of Redis, except for the intended differences', async () => {
  const found = await ours();
  const common = [...readArguments()].filter(([name]) => found.has(name));
  expect(common.length).toBeGreaterThan(300);
  const same = (name: string, theirs: readonly DocumentedArgument[]) =>
    JSON.stringify(shapeOf(found.get(name) ?? [])) === JSON.stringify(shapeOf(theirs));
  for (const [name, theirs] of common)
    if (DIFFERENT[name] === undefined)
      expect({ name, arguments: shapeOf(found.get(name) ?? []) }).toEqual({
        name,
        arguments: shapeOf(theirs),
      });
  const needless = common.filter(([name, theirs]) => DIFFERENT[name] !== undefined && same(name, theirs));
  expect(needless.map(([name]) => name)).toEqual([]);
});

test('documents the arguments of commands that Redis 7.0 does not have', async () => {
  const found = await ours();
  const key = { name: 'key', type: 'key', key_spec_index: 0 };
  expect(found.get('bf.insert')?.slice(-1)).toEqual([
    { name: 'item', type: 'string', token: 'ITEMS', flags: ['multiple'] },
  ]);
  expect(found.get('hexpire')).toEqual([
    key,
    { name: 'seconds', type: 'integer' },
    {
      name: 'nx_xx_gt_lt',
      type: 'oneof',
      flags: ['optional'],
      arguments: ['NX', 'XX', 'GT', 'LT'].map((token) => ({
        name: token.toLowerCase(),
        type: 'pure-token',
        token,
      })),
    },
    {
      name: 'fields',
      type: 'block',
      token: 'FIELDS',
      arguments: [
        { name: 'numfields', type: 'integer' },
        { name: 'field', type: 'string', flags: ['multiple'] },
      ],
    },
  ]);
});

test('marks each key argument once with its key spec, and no other arguments', async () => {
  const keysIn = (all: readonly DocumentedArgument[] = []): unknown[] =>
    all.flatMap((one) => [...(one.type === 'key' ? [one.key_spec_index] : []), ...keysIn(one.arguments)]);
  const found = await ours();
  expect(keysIn(found.get('georadius'))).toEqual([0, 1, 2]);
  expect(keysIn(found.get('xreadgroup'))).toEqual([0]);
  expect(keysIn(found.get('msetex'))).toEqual([0]);
  expect(keysIn(found.get('mset'))).toEqual([0]);
  expect(keysIn(found.get('ssubscribe'))).toEqual([]);
});
