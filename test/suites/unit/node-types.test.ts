import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';

test('the sources are type-checked against the oldest supported Node', () => {
  const { engines, devDependencies } = JSON.parse(readFileSync('package.json', 'utf8')) as Record<
    'engines' | 'devDependencies',
    Record<string, string>
  >;
  expect(`>=${devDependencies['@types/node']!.replace(/\.\d+$/, '')}`).toBe(engines['node']);
});
