import { execFileSync } from 'node:child_process';
import { closeSync, constants, openSync, readFileSync, readSync } from 'node:fs';
import { join } from 'node:path';
import { stripVTControlCharacters } from 'node:util';
import { pino } from 'pino';
import { beforeEach, expect, onTestFinished, test } from 'vitest';
import { LogOutput } from './log.ts';
import { temporaryDirectory } from '../../../test/support/temporary.ts';

let folder: string;

beforeEach(() => {
  folder = temporaryDirectory();
});

function opened(path: string, flags: number): number {
  const fd = openSync(path, flags, 0o600);
  onTestFinished(() => closeSync(fd));
  return fd;
}

/** Returns everything that can currently be read from a pipe. */
function drain(fd: number): string {
  const chunk = Buffer.alloc(2 ** 20);
  try {
    return chunk.toString('utf8', 0, readSync(fd, chunk));
  } catch {
    return '';
  }
}

function numbered(count: number): string[] {
  return Array.from({ length: count }, (_, at) => `${at} ${'x'.repeat(1000)}\n`);
}

test('buffers lines for a slow reader up to a limit, then drops and counts them', async () => {
  const path = join(folder, 'pipe');
  execFileSync('mkfifo', [path]);
  const fd = opened(path, constants.O_RDWR | constants.O_NONBLOCK);
  const output = new LogOutput(fd);
  const lines = numbered(5000);
  for (const line of lines) output.write(line);

  let text = '';
  await expect.poll(() => (text += drain(fd)), { interval: 1 }).toContain('were dropped here');
  const taken = text.split('\n').slice(0, -1);
  const { level, msg } = JSON.parse(taken.pop() ?? '') as { level: number; msg: string };
  expect(level).toBe(40);
  expect(msg).toContain(`${lines.length - taken.length} lines of this log were dropped`);
  expect(taken.length).toBeGreaterThan(1000);
  expect(`${taken.join('\n')}\n`).toBe(lines.slice(0, taken.length).join(''));

  output.write('again\n');
  expect(drain(fd)).toBe('again\n');
});

test('writes all lines to a file in order, and flushes synchronously on a fatal line', async () => {
  const path = join(folder, 'log');
  const output = new LogOutput(opened(path, constants.O_WRONLY | constants.O_CREAT));
  const logger = pino({ base: null, timestamp: false }, output);
  for (let at = 0; at < 1000; at += 1) logger.info(`${at}`);
  const messages = (): string[] =>
    [...readFileSync(path, 'utf8').matchAll(/"msg":"(.*)"/g)].map(([, msg = '']) => msg);
  await expect.poll(messages).toEqual(Array.from({ length: 1000 }, (_, at) => `${at}`));
  logger.info('before');
  logger.fatal('the end');
  await expect.poll(messages).toHaveLength(1002);
  expect(messages()).toContain('the end');
});

test('in text format a message can neither send terminal escapes nor forge a log line', async () => {
  const path = join(folder, 'text');
  const output = new LogOutput(opened(path, constants.O_WRONLY | constants.O_CREAT), { asText: true });
  pino({ base: { node: 'n1' } }, output).warn({ peer: 'n2', user: 'a b\u202e' }, 'one\x1b]0;\ntwo');
  await expect
    .poll(() => stripVTControlCharacters(readFileSync(path, 'utf8')).replace(/^\S+ \S+ /, ''))
    .toBe('n1 warn  one\\u001b]0;\n    two peer=n2 user="a b\\u202e"\n');
});

test.each([
  [false, ['<7>', '<6>', '<4>', '<3>']],
  [true, ['<7>', '<6>', '<4>', '<3>', '<3>']],
])('each line for the journal starts with its priority (text: %s)', async (asText, prefixes) => {
  const path = join(folder, 'journal');
  const fd = opened(path, constants.O_WRONLY | constants.O_CREAT);
  const logger = pino({ level: 'debug' }, new LogOutput(fd, { asText, toJournal: true }));
  logger.debug('one');
  logger.info('one\u2028line');
  logger.warn('one');
  logger.error('one\ntwo');
  await expect.poll(() => readFileSync(path, 'utf8').match(/^<\d>/gm)).toEqual(prefixes);
});
