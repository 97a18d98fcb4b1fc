/** LATENCY: slow events of this node, and histograms of command times; see `latency.ts` of the server. */
import type { CommandSpec } from '../../store/command.ts';
import { ONE_NODE } from '../../store/commands/rows.ts';
import type { ReplyWriter } from '../../store/reply.ts';
import type { LatencySeries } from '../activity/latency.ts';
import type { LocalCommand, ClientConnection } from './context.ts';
import { container, withDefaults } from './container.ts';
import { asMap, writeValue } from './reply-value.ts';

const shared = {
  consistency: 'node',
  flags: ['admin', 'noscript', 'loading', 'stale'],
  complexity: 'O(1)',
  since: '2.8.13',
  differs: ONE_NODE,
} as const;

export const latencyCommands: readonly LocalCommand[] = [
  container(
    'server',
    {
      name: 'latency',
      summary: 'Groups subcommands that report slow events',
      since: '2.8.13',
    },
    withDefaults(shared, [
      {
        name: 'latest',
        arity: 2,
        summary: 'Returns the latest and the highest latency of each event.',
        run: latest,
      },
      {
        name: 'history',
        usage: '<event>',
        arity: 3,
        summary: 'Returns when an event was slow, and for how many ms each time.',
        differs: `${ONE_NODE} Events: command, fast-command, aof-fsync-always.`,
        run: history,
      },
      {
        name: 'reset',
        usage: '[<event> ...]',
        arity: -2,
        summary: 'Removes the recorded latency of the given events, or of all.',
        run: ({ port }, args, reply) => reply.integer(port.engine.activity.latency.reset(args.slice(2))),
      },
      {
        name: 'graph',
        usage: '<event>',
        arity: 3,
        summary: 'Draws the latency of an event as a graph.',
        differs: `${ONE_NODE} The graph is simpler.`,
        run: graph,
      },
      {
        name: 'doctor',
        arity: 2,
        summary: 'Describes which events were slow.',
        run: (connection, _args, reply) => reply.verbatim('txt', report(connection)),
      },
      {
        name: 'histogram',
        usage: '[<command> ...]',
        arity: -2,
        summary:
          'Returns how the execution times of the given commands, or of all, are distributed, in microseconds.',
        differs: `${ONE_NODE} Quick commands are timed in batches.`,
        since: '7.0.0',
        complexity: 'O(n) in the commands',
        run: histogram,
      },
    ]),
  ),
];

function latest({ port }: ClientConnection, _args: readonly string[], reply: ReplyWriter): void {
  const { events } = port.engine.activity.latency;
  reply.array(events.size);
  for (const [name, { samples, maxMs }] of events) {
    const last = samples.at(-1);
    writeValue(reply, [name, last?.at ?? 0, last?.ms ?? 0, maxMs]);
  }
}

function history({ port }: ClientConnection, args: readonly string[], reply: ReplyWriter): void {
  const samples = port.engine.activity.latency.events.get(args[2] ?? '')?.samples ?? [];
  reply.array(samples.length);
  for (const { at, ms } of samples) writeValue(reply, [at, ms]);
}

/** Height of a graph in lines. */
const LINES = 4;

function graph({ port }: ClientConnection, args: readonly string[], reply: ReplyWriter): void {
  const name = args[2] ?? '';
  const series = port.engine.activity.latency.events.get(name);
  if (series === undefined) reply.error(`ERR No samples available for event '${name}'`);
  else reply.verbatim('txt', drawing(name, series, Math.floor(port.engine.now() / 1000)));
}

/** Draws a column for each sample, with its age below, one digit per line. */
function drawing(name: string, { samples, maxMs }: LatencySeries, now: number): string {
  const times = samples.map(({ ms }) => ms);
  const [low, high] = [Math.min(...times), Math.max(...times)];
  const height = (ms: number): number => (high === low ? 1 : 1 + ((ms - low) / (high - low)) * (LINES - 1));
  const lines = [`${name} - high ${high} ms, low ${low} ms (all time high ${maxMs} ms)`, '-'.repeat(80)];
  for (let line = LINES; line >= 1; line -= 1)
    lines.push(times.map((ms) => (height(ms) >= line ? '#' : ' ')).join(''));
  lines.push('');
  const ages = samples.map(({ at }) => age(now - at));
  for (let digit = 0; digit < 4; digit += 1)
    lines.push(
      ages
        .map((text) => text[digit] ?? ' ')
        .join('')
        .trimEnd(),
    );
  return `${lines.join('\n').trimEnd()}\n`;
}

function age(seconds: number): string {
  if (seconds < 60) return `${seconds}s`;
  if (seconds < 3600) return `${Math.floor(seconds / 60)}m`;
  return seconds < 86_400 ? `${Math.floor(seconds / 3600)}h` : `${Math.floor(seconds / 86_400)}d`;
}

const ADVICE: Readonly<Record<string, string>> = {
  command:
    'SLOWLOG GET shows which commands these were. Commands on large collections delay all clients: request less per call, with SCAN, HSCAN, SSCAN and ZSCAN, or with LIMIT and COUNT.',
  'fast-command':
    'Commands that do little were slow: the processor was busy with other programs, or the memory of the node is swapped out.',
  'aof-fsync-always':
    'The disk was slow to sync the log, and every write waits for that: give the node a faster disk, or a disk of its own.',
};

function report({ port }: ClientConnection): string {
  const { latency } = port.engine.activity;
  if (latency.threshold === 0)
    return 'Latency monitoring is disabled: use CONFIG SET latency-monitor-threshold <milliseconds> to enable it. 100 is a good value to start with.\n';
  if (latency.events.size === 0) return 'No event took longer than latency-monitor-threshold on this node.\n';
  const lines = ['Events on this node that took longer than latency-monitor-threshold:', ''];
  for (const [name, { samples, maxMs }] of latency.events) {
    const sum = samples.reduce((total, { ms }) => total + ms, 0);
    lines.push(
      `- ${name}: ${samples.length} seconds with such events, ${Math.round(sum / samples.length)} ms on average, ${maxMs} ms at most.`,
      `  ${ADVICE[name] ?? ''}`,
    );
  }
  return `${lines.join('\n')}\n`;
}

function histogram({ port }: ClientConnection, args: readonly string[], reply: ReplyWriter): void {
  const { commands } = port.engine.activity;
  const names =
    args.length > 2 ? args.slice(2).flatMap((name) => withSubcommands(port, name)) : commands.keys();
  const shown = [...new Set(names)].flatMap((name) => {
    const times = commands.get(name)?.histogram ?? null;
    return times === null ? [] : [{ name, times }];
  });
  reply.map(shown.length);
  for (const { name, times } of shown) {
    reply.bulk(name);
    writeValue(reply, { calls: times.total, histogram_usec: asMap(times.doublings()) });
  }
}

function withSubcommands({ commands }: ClientConnection['port'], name: string): string[] {
  const wanted = name.toLowerCase();
  const subcommands: readonly CommandSpec[] = commands.get(wanted)?.subcommands ?? [];
  return subcommands.length > 0 ? subcommands.map((each) => each.name) : [wanted];
}
