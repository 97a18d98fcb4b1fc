import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';

const page = new URL('../../../src/README.md', import.meta.url);

test('each function named in src/README.md exists in the file given for it', () => {
  const links = [...readFileSync(page, 'utf8').matchAll(/\[`([^`]+)`\]\s*\(([^)]+\.ts)\)/g)];
  expect(links.length).toBeGreaterThan(25);
  const missing = links.filter(([, name = '', path = '']) => {
    const source = readFileSync(new URL(path, page), 'utf8');
    return !name.split('.').every((part) => new RegExp(`(^|[^\\w])${part}\\b`).test(source));
  });
  expect(missing.map(([, name]) => name)).toEqual([]);
});
