import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { MUTATIONS } from '../mutation/mutations.ts';
import { LEASES } from '../mutation/leases.ts';
import { SHARD_LEASES } from '../mutation/shard-leases.ts';
import { TESTED } from '../mutation/tested.ts';

const GUARDS = [...MUTATIONS, ...TESTED, ...LEASES, ...SHARD_LEASES];

test.each(GUARDS)(
  'the source text that the mutation $name replaces occurs exactly once',
  ({ file, find, replace }) => {
    const source = readFileSync(new URL(`../../src/${file}`, import.meta.url), 'utf8');
    expect(source.split(find)).toHaveLength(2);
    expect(replace).not.toBe(find);
  },
);

test('every mutation has a unique name', () => {
  expect(new Set(GUARDS.map(({ name }) => name)).size).toBe(GUARDS.length);
});
