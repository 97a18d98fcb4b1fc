import type { Command } from 'commander';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { SETTINGS } from '../server/config/config.ts';
import { readOne } from '../server/config/read.ts';
import { program } from './program.ts';
import { clientTargetOf } from './target/target.ts';

const REPEATABLE = ['--url', '--backup-key', '--tls-name', '--skip', '--empty'];
const SELECTORS = ['--user', '--client', '--command', '--key', '--prefix'];

function treeOf(command: Command, path: readonly string[] = []): [string, Command][] {
  const below = command.commands.flatMap((verb) => treeOf(verb, [...path, verb.name()]));
  return [[path.join(' '), command], ...below];
}

/** Parses a command line without running it. Returns the usage error, or else the options. */
async function parse(...words: string[]): Promise<unknown> {
  const kvorum = program();
  let result: unknown;
  for (const [, command] of treeOf(kvorum)) {
    command.exitOverride().configureOutput({ outputError: (text) => void (result = text) });
    if (command.commands.length === 0 || command.name() === 'backup')
      command.action(() => void (result = command.opts()));
  }
  await kvorum.parseAsync(words, { from: 'user' }).catch(() => {});
  return result;
}

describe.each(treeOf(program()).filter(([path]) => path !== 'serve'))('kvorum %s', (path, command) => {
  const words = path.split(' ');
  const options = command.options.filter(({ required, optional }) => required || optional);

  test('rejects empty and repeated values', async () => {
    for (const { long = '', argChoices = ['2', '3'] } of options) {
      const [first = '', second = ''] = argChoices;
      expect(await parse(...words, `${long}=`), long).toMatch(/is empty|is invalid/);
      if (!REPEATABLE.includes(long) && !(['history', 'undo'].includes(path) && SELECTORS.includes(long)))
        expect(await parse(...words, long, first, long, second)).toContain(`${long} is given twice`);
    }
    const [argument, ...others] = command.registeredArguments;
    const rest = others.filter(({ required }) => required).map(() => 'x');
    const empty = argument === undefined || argument.name() === 'settings' ? [] : [argument.name()];
    for (const name of empty) expect(await parse(...words, '', ...rest)).toContain(`<${name}> is empty`);
  });
});

test('an option is not taken for the value of the one before it', async () => {
  expect(await parse('import', 'a', '--prefix', '--replace')).toContain('--prefix is followed by --replace');
  expect(await parse('serve', '--data-dir', '--insecure')).toContain('is followed by --insecure');
  expect(await parse('import', 'a', '--prefix=--replace')).toMatchObject({ prefix: '--replace' });
});

test('lists, equal values, and empty words of other commands are accepted', async () => {
  expect(await parse('status', '--url', 'a:1', '--url', 'b:1')).toMatchObject({ url: ['a:1', 'b:1'] });
  expect(await parse('import', 'a', '--db', '1', '--db', '1')).toMatchObject({ db: '1' });
  expect(await parse('repl', 'SET', 'a', '')).toEqual({});
  expect(await parse('lock', 'a', '--', 'echo', '')).toMatchObject({ limit: 1 });
});

test('a later setting of a node overrides an earlier one, but a second configuration file is rejected', async () => {
  expect(await parse('serve', '--port', '1', '--port', '2')).toEqual({ port: '2' });
  expect(await parse('serve', '--config', 'a', '--config', 'b')).toContain('--config is given twice');
});

test('no setting of a node is empty', () => {
  const accepted = (Object.keys(SETTINGS) as (keyof typeof SETTINGS)[]).filter((name) => {
    try {
      readOne(name, '', {});
      return true;
    } catch {
      return false;
    }
  });
  expect(accepted).toEqual([]);
});

test('an empty variable does not stand for this machine', async () => {
  vi.stubEnv('KVORUM_URL', '');
  onTestFinished(() => void vi.unstubAllEnvs());
  await expect(clientTargetOf({})).rejects.toThrow('KVORUM_URL is empty');
});
