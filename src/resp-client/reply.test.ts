import { Readable } from 'node:stream';
import { expect, test } from 'vitest';

import { Input } from '../formats/input.ts';
import { readReply, type Reply } from './reply.ts';

const ALL = [
  '+OK\r\n',
  '-ERR no\r\n',
  ':-42\r\n',
  '$5\r\na\r\nbc\r\n',
  '$0\r\n\r\n',
  '$-1\r\n',
  '*-1\r\n',
  '_\r\n',
  '#t\r\n',
  ',1.5\r\n',
  '(123456789012345678901234567890\r\n',
  '=7\r\ntxt:a\nb\r\n',
  '!5\r\nERR x\r\n',
  '*0\r\n',
  '%1\r\n+f\r\n*2\r\n:1\r\n~0\r\n',
  '|1\r\n+ttl\r\n:3\r\n+with\r\n',
  '>2\r\n$7\r\nmessage\r\n$1\r\n\xff\r\n',
];
const EXPECTED: readonly Reply[] = [
  { type: 'status', text: 'OK' },
  { type: 'error', text: 'ERR no' },
  { type: 'integer', text: '-42' },
  { type: 'bulk', text: 'a\r\nbc' },
  { type: 'bulk', text: '' },
  { type: 'nil' },
  { type: 'nil' },
  { type: 'nil' },
  { type: 'boolean', value: true },
  { type: 'double', text: '1.5' },
  { type: 'bignumber', text: '123456789012345678901234567890' },
  { type: 'verbatim', text: 'a\nb' },
  { type: 'error', text: 'ERR x' },
  { type: 'array', items: [] },
  {
    type: 'map',
    items: [
      { type: 'status', text: 'f' },
      {
        type: 'array',
        items: [
          { type: 'integer', text: '1' },
          { type: 'set', items: [] },
        ],
      },
    ],
  },
  { type: 'status', text: 'with' },
  {
    type: 'push',
    items: [
      { type: 'bulk', text: 'message' },
      { type: 'bulk', text: '\xff' },
    ],
  },
];

async function decode(text: string, chunkSize = text.length): Promise<Reply[]> {
  const chunks = text.match(new RegExp(`.{1,${chunkSize}}`, 'gs')) ?? [];
  const input = new Input(
    'a server',
    Readable.from(chunks.map((chunk) => Buffer.from(chunk, 'latin1'))),
    undefined,
    false,
  );
  const replies: Reply[] = [];
  while (!(await input.atEnd())) replies.push(await readReply(input));
  return replies;
}

test('decodes all reply types from one chunk', async () => {
  expect(await decode(ALL.join(''))).toEqual(EXPECTED);
});

test('decodes the same replies from chunks of any size', async () => {
  for (let size = 1; size < 20; size += 1) expect(await decode(ALL.join(''), size)).toEqual(EXPECTED);
});

test.each(['HTTP/1.1 400 Bad Request\r\n', '$x\r\n', '*1.5\r\n', '$\r\n'])(
  'rejects %j as invalid RESP',
  (bytes) => expect(decode(bytes)).rejects.toMatchObject({ expected: 'a reply', wholeTo: null }),
);
