import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { ALL } from '../../sim/mutation/groups.ts';

test.each(ALL)(
  'the source text that the mutation $name replaces occurs exactly once',
  ({ file, find, replace }) => {
    const source = readFileSync(new URL(`../../../src/${file}`, import.meta.url), 'utf8');
    expect(source.split(find)).toHaveLength(2);
    expect(replace).not.toBe(find);
  },
);

test('every mutation has a unique name', () => {
  expect(new Set(ALL.map(({ name }) => name)).size).toBe(ALL.length);
});
