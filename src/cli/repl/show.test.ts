/** `test/suites/system/repl.test.ts` compares the output with redis-cli 7.0 itself, if that is installed. */
import { Readable } from 'node:stream';
import { expect, test } from 'vitest';

import { type Reply, readReply } from '../../resp-client/reply.ts';
import { quoted } from '../../server/resp/quoted.ts';
import { human, json, plain, raw } from './show.ts';
import { Input } from '../../formats/input.ts';

function reply(bytes: string): Promise<Reply> {
  return readReply(new Input('a server', Readable.from([Buffer.from(bytes, 'latin1')])));
}

const NESTED = await reply('*3\r\n$1\r\na\r\n*2\r\n:1\r\n*0\r\n%1\r\n+f\r\n~2\r\n_\r\n#t\r\n');

test('the terminal format shows types and quotes strings', async () => {
  expect(human(NESTED)).toBe(
    [
      '1) "a"',
      '2) 1) (integer) 1',
      '   2) (empty array)',
      '3) 1# f => ',
      '      1~ (nil)',
      '      2~ (true)',
    ].join('\n'),
  );
  expect(human(await reply('%1\r\n+f\r\n*2\r\n:1\r\n:2\r\n'))).toBe(
    '1# f => \n   1) (integer) 1\n   2) (integer) 2',
  );
  const eleven = await reply(`*11\r\n${':7\r\n'.repeat(11)}`);
  expect(human(eleven).split('\n').slice(8)).toEqual([
    ' 9) (integer) 7',
    '10) (integer) 7',
    '11) (integer) 7',
  ]);
  expect(human(await reply('-ERR no\r\n'))).toBe('(error) ERR no');
  expect(human(await reply(',1.5\r\n'))).toBe('(double) 1.5');
  expect(human(await reply('%0\r\n'))).toBe('(empty hash)');
  expect(human(await reply('=7\r\ntxt:a\nb\r\n'))).toBe('a\nb');
});

test('the raw format has one element per line', async () => {
  expect(raw(NESTED)).toBe('a\n1\n\nf\n\n1');
  expect(raw(await reply('$3\r\n\x00"\xff\r\n'))).toBe('\x00"\xff');
  expect(raw(await reply('_\r\n'))).toBe('');
});

test('the format for a file session omits quotes, but shows missing values and invisible characters', async () => {
  expect(plain(await reply('*2\r\n$6\r\nuser:1\r\n$6\r\nuser:2\r\n'))).toBe('user:1\nuser:2');
  expect(plain(await reply('_\r\n'))).toBe('(nil)');
  expect(plain(await reply('*0\r\n'))).toBe('(empty)');
  expect(plain(await reply('-ERR no\r\n'))).toBe('(error) ERR no');
  expect(plain(await reply('$4\r\na\x1b[m\r\n'))).toBe(String.raw`"a\x1b[m"`);
});

test('the JSON format matches that of the HTTP API', async () => {
  expect(json(NESTED)).toBe('["a",[1,[]],{"f":[null,true]}]');
  expect(json(await reply('$1\r\n\xff\r\n'))).toBe('{"base64":"/w=="}');
  expect(Buffer.from(json(await reply('$2\r\n\xc3\xa4\r\n')), 'latin1').toString()).toBe('"ä"');
  expect(json(await reply(':9223372036854775807\r\n'))).toBe('"9223372036854775807"');
  expect(json(await reply(',inf\r\n'))).toBe('"inf"');
  expect(json(await reply(',-inf\r\n'))).toBe('"-inf"');
  expect(json(await reply('-WRONGTYPE not so\r\n'), { line: 3 })).toBe(
    '{"error":{"code":"WRONGTYPE","message":"not so","line":3}}',
  );
});

test('quoting preserves every byte', () => {
  expect(quoted('a"\\\n\r\t\x07\b\x00\x7f\xff ~')).toBe(String.raw`"a\"\\\n\r\t\a\b\x00\x7f\xff ~"`);
});
