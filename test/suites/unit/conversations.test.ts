/** Keeps the comparison of conversations complete, and its exceptions documented. */
import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { generate } from '../../differential/conversations/generate.ts';
import { INTENDED } from '../../differential/conversations/intended.ts';
import { LOCAL_CASES, LOCAL_ROWS } from '../../differential/conversations/local-cases.ts';

test('consecutive seeds send every local command', () => {
  const commands = LOCAL_ROWS.flatMap((_, seed) => generate(seed).steps).flatMap((step) =>
    step.kind === 'send' ? step.request.toLowerCase().split('; ') : [],
  );
  const sent = new Set(
    commands.flatMap((command) => [1, 2].map((words) => command.split(' ', words).join('|'))),
  );
  const names = LOCAL_ROWS.map(({ name }) => name);
  expect(names.filter((name) => !LOCAL_CASES.has(name) || !sent.has(name))).toEqual([]);
});

test('the case of a command that follows acknowledged writes involves another client', () => {
  const alone = LOCAL_ROWS.filter(
    ({ name, consistency }) =>
      consistency === 'cluster' && !LOCAL_CASES.get(name)?.steps.some(({ connection }) => connection === 'y'),
  );
  // The writes show only in the files, statistics or timestamps of these, which differ from Redis's anyway.
  expect(alone.map(({ name }) => name).sort()).toEqual([
    'acl|load',
    'acl|save',
    'bgrewriteaof',
    'bgsave',
    'hotkeys|get',
    'monitor',
    'save',
    'sync',
  ]);
});

test('conversations may differ from Redis exactly where the list of differences says', () => {
  const page = readFileSync(new URL('../../differential/README.md', import.meta.url), 'utf8');
  const section = page.split('\n## ').find((text) => text.startsWith('Connections and nodes'))!;
  const [, ...documented] = Array.from(section.matchAll(/^\| (.+?) \|/gm), ([, where]) => where);
  expect(INTENDED.map(({ where }) => where)).toEqual(documented);
});
