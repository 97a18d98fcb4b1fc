/** Tests scripts that call local commands, which are not replicated. */
import { expect, test } from 'vitest';
import { Harness } from '../../store/testing/harness.ts';
import { dataContainers } from './data-containers.ts';
import { commandTable } from './table.ts';
import { FORMAT_MAX } from '../../store/entry-format.ts';
import { scriptOnlyCallOf } from '../../store/commands/script-only.ts';

const own = [...new Set(commandTable.values())].filter(
  (command) =>
    (command.kind === 'local' || command.kind === 'transaction') &&
    scriptOnlyCallOf([command.name]) === undefined &&
    !dataContainers.some(({ name }) => name === command.name),
);

test.each(own.map(({ name }) => name))(
  'a script may not call the connection-level or server command %s',
  (name) => {
    const harness = new Harness(FORMAT_MAX);
    const script = 'return redis.pcall(unpack(ARGV)).err';
    // A container is called with one of its subcommands that does not go into the log.
    const subcommand = own.find((command) => command.name === name);
    const parts =
      subcommand?.kind === 'local'
        ? (subcommand.subcommands
            ?.find((one) => one.kind === 'local' && one.proposal === undefined)
            ?.name.split('|') ?? [name])
        : [name];
    expect(harness.run('EVAL', script, '0', ...parts)).toBe(
      'ERR This Redis command is not allowed from script',
    );
  },
);

test('all texts of the command table are ASCII, because replies have one byte per character', () => {
  const texts = JSON.stringify([...commandTable.values()]);
  expect(texts.match(/.{0,20}[^ -~].{0,20}/g)).toBeNull();
});
