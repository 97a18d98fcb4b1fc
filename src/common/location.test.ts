import { expect, test } from 'vitest';
import { classifyLocation } from './location.ts';

test.each(
  [
    ['localhost', '10.0.0.1', '::1', '[::1]', 'kv.example.com', 'kv.default.svc.cluster.local'],
    ['a,b,c', '10.0.0.1, 10.0.0.2', 'a,b:7380', 'a:7380 b:7380', 'a:7380;b:7380', ':7380', 'ann:pw@a:7380'],
    ['a:7380/kvorum', '10.0.0.1/kvorum', '//a:7380', '["http://a"]'],
    ['http:/a:7380', 'http//a', 'https:a', 'htp:/a', 'redis://a'],
  ].flat(),
)('%s is an address', (text) => {
  expect(classifyLocation(text)).toBe('address');
});

test.each(
  [
    ['.', '.cache', './localhost', '../a,b', '/var/lib/a:7380', '//var/lib', 'C:\\data', 'c:/data'],
    ['data/', 'data/10.0.0.1', 'http/cache', 'my data', 'run-2026-01-01T10:30:00'],
  ].flat(),
)('%s is a directory, even with credentials', (text) => {
  expect(classifyLocation(text, true)).toBe('directory');
});

test.each(['kvorum', 'app.db', 'kvorum-0.kvorum'])('%s is an address only with credentials', (text) => {
  expect([classifyLocation(text), classifyLocation(text, true)]).toEqual(['ambiguous', 'address']);
});

test('an existing name stays ambiguous if it has a dot', () => {
  expect(['package.json', 'src'].map((text) => classifyLocation(text))).toEqual(['ambiguous', 'directory']);
});
