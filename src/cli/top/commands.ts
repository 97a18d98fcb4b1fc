/** Defines `kvorum top`. */
import { Command } from 'commander';
import { TRAFFIC_ROWS_MAX } from '../../server/reports/traffic.ts';
import { jsonOption } from '../options.ts';
import { databaseOption, readInteger } from '../shell/commands.ts';
import { withTargetOptions } from '../target/options.ts';
import type { TopFlags, TrafficFlags } from './reports.ts';

const SECONDS_MAX = 600;
const SAMPLED = [
  ['keys', 'Show the keys that get the most commands.'],
  ['clients', 'Show the clients that send the most commands, and those that are sent the most bytes.'],
  ['commands', 'Show the most frequent commands.'],
] as const;

export function topCommand(): Command {
  const memory = new Command('memory')
    .description('Show memory by key prefix and by type.')
    .argument('[prefix]', 'look inside this prefix')
    .addOption(databaseOption())
    .action(async (prefix: string | undefined, flags: TopFlags) =>
      (await import('./reports.ts')).showMemory(prefix ?? '', flags),
    );
  const sampled = SAMPLED.map(([name, description]) =>
    new Command(name)
      .description(description)
      .option('--seconds <number>', 'how long to sample', (text) => readInteger(text, 1, SECONDS_MAX), 3)
      .action(async (flags: TrafficFlags) => (await import('./reports.ts')).showTraffic(name, flags)),
  );
  const top = new Command('top').description('Find what uses the memory, and who sends the commands.');
  for (const verb of [memory, ...sampled]) {
    verb.option(
      '--count <number>',
      'how many rows to show',
      (text) => readInteger(text, 1, TRAFFIC_ROWS_MAX),
      20,
    );
    top.addCommand(withTargetOptions(verb.addOption(jsonOption())));
  }
  return top;
}
