/**
 * Checks the requests of the clients in the replica test. The test with nodes is
 * `test/suites/system/replicas.test.ts`.
 */
import { expect, test } from 'vitest';
import { dataCommands, dataSubcommands } from '../../../src/store/table.ts';
import { Source } from '../../differential/group.ts';
import { replicatedGroups } from '../../soak/replicas/commands.ts';
import { play, type Request } from '../../soak/replicas/scenes.ts';

test('the workload of the replica consistency test includes every write command', async () => {
  const missing = new Set(
    [...dataCommands, ...dataSubcommands].filter(([, { write }]) => write).map(([name]) => name),
  );
  const note = ([name = '', subcommand = '']: Request): void => {
    missing.delete(name.toLowerCase());
    missing.delete(`${name}|${subcommand}`.toLowerCase());
  };
  const caller = {
    send: async (requests: readonly Request[]) =>
      requests.map((args) => {
        note(args);
        return args[0] === 'BF.SCANDUMP' ? [1, 'chunk'] : 1;
      }),
    post: async (args: Request) => note(args),
  };
  const groups = await replicatedGroups();
  const source = new Source(1);
  // Some commands, such as FLUSHALL, are rare.
  for (let scenes = 0; scenes < 50_000 && missing.size > 0; scenes += 1) await play(source, caller, groups);
  expect([...missing], 'add these to test/differential/groups or test/soak/replicas/commands.ts').toEqual([]);
});
