import { expect, test } from 'vitest';
import { faults, tidied } from '../../../scripts/tidy.ts';

const WIDE = Array.from({ length: 30 }, () => 'word').join(' ');

test('comments are wrapped, and code, lists and drawings stay as they are', () => {
  const text = [
    `/** ${WIDE} */`,
    'const text = 1;',
    '/**',
    ' * Short.',
    ' *',
    ` * - ${WIDE}`,
    ' *   a ──▶ drawing',
    ' */',
    '/* ---- title ---- */',
  ].join('\n');
  const fixed = tidied(text);
  expect(faults('a.ts', fixed, new Set())).toEqual([]);
  expect(fixed).toContain('\n * Short.\n *\n * - word');
  expect(fixed).toContain('\n *   word');
  expect(fixed.split('\n').at(-1)).toBe('// --- title '.padEnd(110, '-'));
  expect(tidied(fixed)).toBe(fixed);
  expect(fixed.replaceAll(/[\s*/]/g, '').match(/word/g)).toHaveLength(60);
});

test('reports a wide comment, a banned word and a reference to a missing file', () => {
  const text = `// ${WIDE}\n// Whoever asks is told.\n// See \`no-such.ts\` and \`here.ts\`.\nconst whoever = 1;`;
  expect(faults('a.ts', text, new Set(['here.ts']))).toEqual([
    expect.stringContaining('a.ts:1: a comment wider than 110'),
    'a.ts:2: "Whoever": name who it is',
    'a.ts:3: there is no file no-such.ts',
  ]);
});
