/** Random commands over JSON documents. Few names and keys, so that paths match often. */
import type { Group, Source } from '../../differential/group.ts';

const NAMES = ['a', 'b', '1', '__proto__'];
const NUMBERS = ['0', '1', '-3', '2.0', '0.1', '1e300', '9223372036854775807'];
const SCALARS = [...NUMBERS, 'true', 'false', 'null', '"x"', '"\\u00e9\\n"'];
const SEGMENTS = [
  ...NAMES.map((name) => `.${name}`),
  '..a',
  '..*',
  '.*',
  '.*',
  '[0]',
  '[-1]',
  '[0,0,1]',
  '[1:70:3]',
  '[?(@>0.5)]',
  '[?(@.a==$.a||@=~"(?i)X")]',
];

const key = (source: Source): string => (source.chance(0.9) ? `document${source.below(2)}` : source.key());
const index = (source: Source): string => String(source.below(7) - 3);

function value(source: Source, depth = 2): string {
  if (depth === 0 || source.chance(0.25)) return source.pick(SCALARS);
  // Occasionally make an array or object about as long as the threshold at which the store switches to a tree
  // representation.
  const long = source.chance(0.05);
  const values = Array.from({ length: source.below(5) + (long ? 63 : 0) }, () =>
    value(source, long ? 0 : depth - 1),
  );
  if (source.chance(0.5)) return `[${values.join()}]`;
  return `{${values.map((each, at) => `"${long ? at : source.pick(NAMES)}":${each}`).join()}}`;
}

function place(source: Source): string[] {
  const segments = source.chance(0.1) ? '' : source.some(() => source.pick(SEGMENTS), 2).join('');
  return [key(source), source.chance(0.8) ? `$${segments}` : segments || '.'];
}

export const documents: Group = {
  name: 'json',
  commands: [
    (source) => ['JSON.SET', key(source), '$', value(source, 3)],
    (source) => ['JSON.SET', ...place(source), value(source), ...source.pick([[], ['NX'], ['XX']])],
    (source) => ['JSON.MSET', ...place(source), value(source), ...place(source), value(source)],
    (source) => [
      source.pick(['JSON.MERGE', 'JSON.ARRAPPEND', 'JSON.ARRINDEX']),
      ...place(source),
      value(source),
    ],
    (source) => [source.pick(['JSON.DEL', 'JSON.FORGET', 'JSON.CLEAR', 'JSON.TOGGLE']), ...place(source)],
    (source) => [`JSON.NUM${source.pick(['INCR', 'MULT', 'POW'])}BY`, ...place(source), source.pick(NUMBERS)],
    (source) => ['JSON.STRAPPEND', ...place(source), source.pick(['"y"', '1'])],
    (source) => ['JSON.ARRINSERT', ...place(source), index(source), value(source), value(source)],
    (source) => ['JSON.ARRPOP', ...place(source), index(source)],
    (source) => ['JSON.ARRTRIM', ...place(source), index(source), index(source)],
    (source) => [
      `JSON.${source.pick(['GET', 'MGET', 'TYPE', 'RESP', 'STRLEN', 'ARRLEN', 'OBJLEN', 'OBJKEYS'])}`,
      ...place(source),
    ],
    (source) => ['JSON.DEBUG', 'MEMORY', ...place(source)],
    (source) => ['COPY', key(source), key(source), 'REPLACE'],
  ],
};
