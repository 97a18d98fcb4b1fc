/** Rules for every command. A new one must follow them, or be listed here as an exception. */
import { Command } from 'commander';
import { afterEach, describe, expect, test, vi } from 'vitest';
import { SETTINGS } from '../server/config/config.ts';
import { program } from './program.ts';
import { withTargetOptions } from './target/options.ts';
import { probe } from './target/probe.ts';

// Each command stops where it would open its first connection.
vi.mock('./target/probe.ts', () => ({ probe: vi.fn(() => Promise.reject(new Error('connecting'))) }));
vi.mock('./target/default-node.ts', () => ({ findDefaultNode: async () => null }));
vi.mock('./shell/runner.ts', () => ({ Runner: { with: (_argv: unknown, use: () => unknown) => use() } }));

/** These only have subcommands. */
const GROUPS = ['', 'cluster', 'shard', 'top'];
/**
 * These connect to no cluster, or find it in a folder. The `--url` of `recover` is the node's own, and a
 * gateway has no login.
 */
const OFFLINE = [
  'serve',
  'dev',
  'gateway',
  'init',
  'apply',
  'check',
  'recover',
  'restore',
  'history',
  'backup verify',
  'backup list',
];
/** These print a log, or the output of another program. */
const WITHOUT_REPORT = ['serve', 'dev', 'gateway', 'apply', 'lock'];

function treeOf(command: Command, path: readonly string[] = []): [string, Command][] {
  const below = command.commands.flatMap((verb) => treeOf(verb, [...path, verb.name()]));
  return [[path.join(' '), command], ...below];
}

function helpOf(command: Command): string {
  let text = '';
  command
    .configureOutput({ writeOut: (part) => void (text += part), getOutHelpWidth: () => 80 })
    .outputHelp();
  return text;
}

function examplesOf(command: Command): string[] {
  const [, lines = ''] = helpOf(command).split('\nExamples:\n');
  return lines.match(/(?<=^ {2}kvorum ).*/gm) ?? [];
}

/** Returns the address of the first connection that a command line opens. */
async function firstAddressOf(words: readonly string[]): Promise<unknown> {
  vi.mocked(probe).mockClear();
  await expect(program().parseAsync(words, { from: 'user' })).rejects.toThrow('connecting');
  return vi.mocked(probe).mock.calls[0]?.[0];
}

afterEach(() => void vi.unstubAllEnvs());

describe.each(treeOf(program()))('kvorum %s', (path, command) => {
  const isGroup = GROUPS.includes(path);

  test('has examples in its help, and they are valid', async () => {
    const examples = examplesOf(command);
    expect(examples).not.toEqual([]);
    for (const example of examples) {
      const kvorum = program();
      let ran: string | undefined;
      for (const [name, each] of treeOf(kvorum))
        if (!GROUPS.includes(name)) each.exitOverride().action(() => void (ran = name));
      await kvorum.parseAsync(example.split(' '), { from: 'user' });
      expect(ran, example).toMatch(new RegExp(`^${path}`));
    }
  });

  if (isGroup)
    test('has a help page that fits into 80 columns', () => expect(helpOf(command)).not.toMatch(/.{81}/));

  if (!isGroup && !WITHOUT_REPORT.includes(path))
    test('has --json', () => expect(command.options.map(({ flags }) => flags)).toContain('--json'));

  if (isGroup || OFFLINE.includes(path)) return;

  // The `--user` of `undo` selects changes.
  test('has the options for addresses, passwords and TLS', () => {
    expect(command.options).toEqual(
      expect.arrayContaining(
        withTargetOptions(new Command(), path === 'undo' ? '--login' : '--user').options.map(
          ({ flags, description }) => expect.objectContaining({ flags, description }),
        ),
      ),
    );
  });

  test('connects to --url, and otherwise to KVORUM_URL', async () => {
    const [example = ''] = examplesOf(command);
    const operands = example
      .replace(/ --url \S+/, '')
      .slice(path.length)
      .split(' ')
      .slice(1);
    const words = path.split(' ');
    vi.stubEnv('KVORUM_URL', 'redis://variable:1');
    expect(await firstAddressOf([...words, '--url', 'flag:1', ...operands])).toMatchObject({ host: 'flag' });
    // Its arguments are the addresses.
    const host = path === 'shard recover' ? '10.0.0.1' : 'variable';
    expect(await firstAddressOf([...words, ...operands])).toMatchObject({ host });
  });
});

test.each(['repl own:1 PING', 'import a.rdb --to own:1', 'export a.rdb --from own:1'])(
  'the address in "%s" overrides KVORUM_URL, even an invalid one',
  async (line) => {
    vi.stubEnv('KVORUM_URL', './data');
    expect(await firstAddressOf(line.split(' '))).toMatchObject({ host: 'own' });
  },
);

test('--help lists every command in a group', () => {
  expect(helpOf(program())).not.toContain('Commands:');
});

test('serve --help lists every setting under a heading', () => {
  const serve = new Map(treeOf(program())).get('serve')!;
  const sections = helpOf(serve).split('\n\n');
  const headingOf = (flag: string): string | undefined =>
    sections.find((section) => section.includes(`\n  --${flag} `))?.split('\n', 1)[0];
  for (const { flag } of Object.values(SETTINGS)) expect(headingOf(flag), flag).toMatch(/^(?!Options)\w+:$/);
  expect(sections[sections.findIndex((section) => section.startsWith('Options:')) + 1]).toMatch(/^Common:/);
  expect(['data-dir', 'learner', 'backup-keep', 'tls-ca', 'proxy'].map(headingOf)).toEqual([
    'Common:',
    'Cluster:',
    'Backups:',
    'TLS:',
    'Clients:',
  ]);
});
