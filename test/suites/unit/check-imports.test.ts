/** Tests the layer table, and the purity of raft and store, with sources that break these rules. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { afterEach, expect, test } from 'vitest';
import { violations } from '../../../scripts/check-imports.ts';

const root = mkdtempSync(join(tmpdir(), 'kvorum-imports-'));
afterEach(() => rmSync(root, { recursive: true, force: true }));

function breachesOf(layer: string, line: string): string[] {
  mkdirSync(join(root, layer), { recursive: true });
  writeFileSync(join(root, layer, 'file.ts'), `/** Math.log in a comment is none. */\n${line}\n`);
  return violations(root);
}

test('the sources comply with the layer table', () => {
  expect(violations(resolve(import.meta.dirname, '../../../src'))).toEqual([]);
});

test.each([
  'Math.log(error)',
  'Math.log2(size)',
  'Math.pow(10, digits)',
  'Math.atan2(y, x)',
  '10 ** digits',
  '(1 - x) ** 2',
  'one.localeCompare(other)',
  'size.toLocaleString()',
  'new Intl.Collator()',
])('the store may not use %s, whose result differs between engines', (expression) => {
  expect(breachesOf('store/base', `export const value = ${expression};`)).toEqual([
    expect.stringMatching(
      /^store\/base\/file\.ts:2: ".+" differs between engines and processors.*: use logarithm\.ts/,
    ),
  ]);
});

test.each(['2 ** bits', '2n ** 64n', 'base ** BigInt(scale)', 'Math.sqrt(x)', 'Math.log1(x)'])(
  'the store may use %s',
  (expression) => {
    expect(breachesOf('store/base', `export const value = ${expression};`)).toEqual([]);
  },
);

test('other layers may use engine-dependent functions', () => {
  expect(breachesOf('server', 'export const value = Math.log(2);')).toEqual([]);
});

test.each([
  ['server/engine', '../clients/a.ts'],
  ['server', './engine/a.ts'],
  ['server/console', '../server.ts'],
  ['store/keyspace', '../shard/a.ts'],
  ['store/replicated', '../context.ts'],
  ['store/scripts/libraries', '../../commands/a.ts'],
])('rejects a type import in %s of %s, which comes later in the folder order', (folder, target) => {
  expect(breachesOf(folder, `import type { A } from '${target}';`)).toEqual([
    expect.stringContaining('comes later in the order of src/'),
  ]);
});

test('accepts an import of a server folder that comes earlier in the folder order', () => {
  expect(breachesOf('server/clients', "import { a } from '../engine/a.ts';")).toEqual([]);
});

test('rejects a server folder that is missing from the folder order', () => {
  expect(breachesOf('server/new', '')).toEqual([expect.stringContaining('"new" is not in SERVER_ORDER')]);
});

test('rejects a file at the root of the store that is missing from the order', () => {
  expect(breachesOf('store', '')).toEqual([expect.stringContaining('"file.ts" is not in STORE_ORDER')]);
});

test('reports a cycle of type imports with its files', () => {
  breachesOf('wal/a', "import type { B } from '../b/file.ts';");
  expect(breachesOf('wal/b', "export type { A } from '../a/file.ts';")).toEqual([
    expect.stringMatching(/^import cycle: (wal\/.\/file\.ts) -> wal\/.\/file\.ts -> \1$/),
  ]);
});
