import { expect, test } from 'vitest';
import { redact, splitUrls } from './redact.ts';

test.each([
  ['http://joe:secret@a:1', 'http://(redacted)@a:1'],
  ['redis://:secret@a/0', 'redis://(redacted)@a/0'],
  ['redis://secret@a', 'redis://(redacted)@a'],
  ['http:/joe:secret@a', 'http:/(redacted)@a'],
  ['s3://key:a/b,c@d "e"\n#$&@bucket/x', 's3://(redacted)@bucket/x'],
  ['joe:secret@a:1', 'joe:(redacted)@a:1'],
  ['n1=http://a:1,n2=http://joe:secret@b:1', 'n1=http://a:1,n2=http://(redacted)@b:1'],
  ['redis://a?password=secret&db=1', 'redis://a?password=(redacted)&db=1'],
  ['a:1,password=secret', 'a:1,password=(redacted)'],
  ['user:joe@example.com', 'user:joe@example.com'],
  ['s3://bucket/kvorum@main', 's3://bucket/kvorum@main'],
])('%j from an argument or a variable is shown as %j', (given, shown) => {
  expect(redact(`at ${given}: failed`, { argv: [`--url=${given}`], env: {} })).toBe(`at ${shown}: failed`);
  expect(redact(JSON.stringify(given), { argv: [], env: { KVORUM_JOIN: given } })).toBe(`"${shown}"`);
});

test('a list of URLs is not split inside a password', () => {
  expect(splitUrls('http://joe:x,y@a,http://b')).toEqual(['http://joe:x,y@a', 'http://b']);
  expect(splitUrls('a:1,b:1')).toEqual(['a:1', 'b:1']);
});
