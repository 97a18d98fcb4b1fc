import { expect, test } from 'vitest';
import { replArgumentsOf } from './repl.ts';

test.each(['21602', ':21602', 'redis://127.0.0.1:21602/0', 'rediss://:secret@a:1', 'http://a:1', 'a:1,b:1'])(
  'the argument %s is recognised as a server address',
  async (address) => {
    expect(await replArgumentsOf([address, 'PING'])).toEqual({ address, words: ['PING'] });
  },
);

test.each(['99999', 'localhost', 'db.example', '::1:6380', ':secret@a'])(
  'the argument %s is not sent to the server as a command',
  async (first) => {
    await expect(replArgumentsOf([first, 'PING'])).rejects.toThrow(/^(?!.*secret).*host:port/);
  },
);

test('a path instead of an address is rejected with the option that opens it', async () => {
  await expect(replArgumentsOf(['./cache', 'KEYS', '*'])).rejects.toThrow('kvorum repl --file');
});
