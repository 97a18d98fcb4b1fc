/** HOTKEYS; see `activity/hot-keys.ts`. */
import { parseInteger } from '../../store/base/integer.ts';
import { ONE_NODE } from '../../store/commands/rows.ts';
import { rejectWith } from '../../store/errors.ts';
import type { ReplyWriter } from '../../store/reply.ts';
import { ALL_SLOTS, contains, joined, type Ranges } from '../../store/slots/ranges.ts';
import { SLOTS } from '../../store/slots/slot.ts';
import type { HotKeyOptions, HotKeys } from '../activity/hot-keys.ts';
import { maySeeName } from '../activity/sampled-call.ts';
import type { Ranking } from '../reports/ranking.ts';
import { container, withDefaults } from './container.ts';
import type { ClientConnection, LocalCommand, PortContext } from './context.ts';
import { type ReplyFields, type ReplyValue, writeValue } from './reply-value.ts';

const KEYS_MAX = 64;
const SECONDS_MAX = 1_000_000;
const RATIO_MAX = 2 ** 31 - 1;
const DEFAULTS = { count: 10, durationMs: Infinity, ratio: 1, slots: null };

export const hotKeyCommands: readonly LocalCommand[] = [
  container(
    'server',
    {
      name: 'hotkeys',
      summary: 'Groups subcommands that find the keys with the most load',
      differs: `${ONE_NODE} Includes the commands that it forwards, and those that are forwarded to it.`,
      since: '8.6.0',
    },
    withDefaults(
      { consistency: 'node', flags: ['admin', 'noscript'], arity: 2, complexity: 'O(1)', since: '8.6.0' },
      [
        {
          name: 'start',
          usage:
            'METRICS <count> [CPU] [NET] [COUNT <count>] [DURATION <seconds>] [SAMPLE <ratio>] [SLOTS <count> <slot> ...]',
          arity: -2,
          summary: 'Starts to measure the time or the network bytes of each key.',
          run: start,
        },
        { name: 'stop', summary: 'Ends the measurement, and keeps its results.', run: stop },
        {
          name: 'get',
          summary: 'Returns the results of the latest measurement.',
          differs: 'Omits the keys that the user may not read.',
          // The permission for a key may just have been revoked.
          consistency: 'cluster',
          awaitsLeader: true,
          run: get,
        },
        { name: 'reset', summary: 'Discards the results.', run: reset },
      ],
    ),
  ),
];

function start({ port }: ClientConnection, args: readonly string[], reply: ReplyWriter): void {
  const { activity } = port.engine;
  if (activity.hotKeys?.isActive === true) rejectWith('ERR hotkey tracking session already in progress');
  activity.startHotKeys(optionsOf(args, port));
  reply.ok();
}

function stop({ port }: ClientConnection, _args: readonly string[], reply: ReplyWriter): void {
  const { hotKeys } = port.engine.activity;
  if (hotKeys?.isActive !== true) return reply.bulk(null);
  hotKeys.stop();
  reply.ok();
}

function reset({ port }: ClientConnection, _args: readonly string[], reply: ReplyWriter): void {
  const { activity } = port.engine;
  if (activity.hotKeys?.isActive === true)
    rejectWith('ERR hotkey tracking session in progress, stop tracking first');
  activity.hotKeys = null;
  reply.ok();
}

function get(connection: ClientConnection, _args: readonly string[], reply: ReplyWriter): void {
  const { hotKeys } = connection.port.engine.activity;
  writeValue(reply, hotKeys && [reportOf(hotKeys, connection)]);
}

function reportOf(session: HotKeys, { port, userName }: ClientConnection): ReplyFields {
  const { all, selected, sampled, elapsed } = session;
  const { cpu, net, count, ratio, slots } = session.options;
  const user = port.users.get(userName);
  const keysBy = (ranking: Ranking<null>, field: 'count' | 'bytes'): ReplyValue =>
    ranking
      .top()
      .filter(({ id }) => user !== undefined && maySeeName(user.permissions, id, null))
      .slice(0, count)
      .flatMap((row) => [row.id, Math.round(row[field])]);
  const isSampled = slots !== null && ratio > 1;
  return {
    'tracking-active': Number(session.isActive),
    'sample-ratio': ratio,
    'selected-slots': (slots ?? servedSlots(port)).map((range) => [...new Set(range)]),
    'sampled-commands-selected-slots-us': roundedIf(isSampled, sampled.microseconds),
    'all-commands-selected-slots-us': roundedIf(slots !== null, selected.microseconds),
    'all-commands-all-slots-us': Math.round(all.microseconds),
    'net-bytes-sampled-commands-selected-slots': roundedIf(isSampled, sampled.bytes),
    'net-bytes-all-commands-selected-slots': roundedIf(slots !== null, selected.bytes),
    'net-bytes-all-commands-all-slots': Math.round(all.bytes),
    'collection-start-time-unix-ms': session.startTime,
    'collection-duration-ms': Math.round(elapsed.ms),
    'total-cpu-time-user-ms': roundedIf(cpu, elapsed.user / 1000),
    'total-cpu-time-sys-ms': roundedIf(cpu, elapsed.system / 1000),
    'total-net-bytes': roundedIf(net, sampled.bytes),
    'by-cpu-time-us': cpu ? keysBy(session.byTime, 'count') : undefined,
    'by-net-bytes': net ? keysBy(session.byBytes, 'bytes') : undefined,
  };
}

function roundedIf(isShown: boolean, value: number): number | undefined {
  return isShown ? Math.round(value) : undefined;
}

function servedSlots({ proxy, engine }: PortContext): Ranges {
  return proxy ? ALL_SLOTS : engine.store.shard.slots;
}

function optionsOf(args: readonly string[], port: PortContext): HotKeyOptions {
  if (args.length < 4 || args[2]?.toUpperCase() !== 'METRICS')
    rejectWith('ERR METRICS parameter is required');
  let at = 4 + integerOf(args[3], 1, 2, 'METRICS count must be > 0 and <= 2');
  if (at > args.length) rejectWith('ERR METRICS count does not match number of metric types provided');
  const options: { -readonly [Name in keyof HotKeyOptions]: HotKeyOptions[Name] } = {
    ...DEFAULTS,
    ...metricsOf(args.slice(4, at)),
  };
  while (at < args.length) {
    const [name = '', value] = args.slice(at, (at += 2));
    switch (value === undefined ? '' : name.toUpperCase()) {
      case 'COUNT':
        options.count = integerOf(value, 1, KEYS_MAX, `COUNT must be between 1 and ${KEYS_MAX}`);
        break;
      case 'DURATION':
        options.durationMs =
          1000 * integerOf(value, 1, SECONDS_MAX, `DURATION must be between 1 and ${SECONDS_MAX}`);
        break;
      case 'SAMPLE':
        options.ratio = integerOf(value, 1, RATIO_MAX, 'SAMPLE ratio must be positive');
        break;
      case 'SLOTS': {
        if (!port.settings.clusterEnabled)
          rejectWith('ERR SLOTS parameter cannot be used in non-cluster mode');
        if (options.slots !== null) rejectWith('ERR SLOTS parameter already specified');
        const count = integerOf(value, 1, SLOTS, `SLOTS count must be between 1 and ${SLOTS}`);
        if (at + count > args.length) rejectWith('ERR not enough slot numbers provided');
        options.slots = slotsOf(args.slice(at, (at += count)), servedSlots(port));
        break;
      }
      default:
        rejectWith('ERR syntax error');
    }
  }
  return options;
}

/** As in Redis, an unknown metric beside a known one is ignored. */
function metricsOf(words: readonly string[]): Pick<HotKeyOptions, 'cpu' | 'net'> {
  const names = words.map((word) => word.toUpperCase());
  const [cpu, net] = [names.includes('CPU'), names.includes('NET')];
  if (!cpu && !net) rejectWith('ERR METRICS no valid metrics passed. Supported: CPU|NET');
  if (names[0] === names[1]) rejectWith(`ERR METRICS ${names[0]} defined more than once!`);
  return { cpu, net };
}

function slotsOf(words: readonly string[], served: Ranges): Ranges {
  const slots = new Set<number>();
  for (const word of words) {
    const slot = integerOf(word, 0, SLOTS - 1, 'Invalid or out of range slot');
    if (!contains(served, slot)) rejectWith(`ERR slot ${slot} not handled by this node`);
    if (slots.has(slot)) rejectWith('ERR duplicate slot number');
    slots.add(slot);
  }
  return joined(Array.from(slots, (slot) => [slot, slot]));
}

function integerOf(text: string | undefined, min: number, max: number, problem: string): number {
  const value = parseInteger(text ?? '');
  if (value === undefined || value < min || value > max) rejectWith(`ERR ${problem}`);
  return Number(value);
}
