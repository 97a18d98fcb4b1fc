/** Formats the summary of a cluster of several shards, for `kvorum status` and `kvorum doctor`. */
import { sizeOf } from '../../server/health/alarms.ts';
import { type Finding, finding } from '../../server/health/finding.ts';
import { NOT_ASKED } from '../../server/shards/operator.ts';
import type { ClusterSummary, Rates, ShardSummary } from '../../server/shards/status-types.ts';
import { slotCells } from '../../server/shards/summary.ts';
import { columns } from '../columns.ts';
import { briefly, counted, moveLine } from './text.ts';

const MAP_SIGNS = { owned: '#', partly: '+', arriving: '>', unavailable: '!', none: '.' } as const;
const MAP_KEY = '# owned  + partly owned  > arriving  ! unavailable';

/** Returns the paragraphs that `kvorum status` prints before the nodes. Some may be empty. */
export function summaryParts(summary: ClusterSummary): string[][] {
  const migrations = summary.moves.filter(({ endedAt }) => endedAt === 0).map(moveLine);
  return [
    [totalsLine(summary), availabilityLine(summary)],
    shardTable(summary.shards),
    slotMap(summary),
    migrations.length === 0 ? [] : ['Migrating:', ...migrations],
  ];
}

/** Returns the lines of `kvorum doctor`. Unavailable slots are reported with the alarms. */
export function summaryFindings(summary: ClusterSummary): Finding[] {
  const { shards, moves, totals } = summary;
  const isDown = (shard: string): boolean =>
    shards.some(({ name, state }) => name === shard && state !== 'ok');
  const remedy = 'start both shards, or stop the migration with kvorum shard cancel';
  return [
    finding('shards', totalsLine(summary), false, ''),
    ...shards.map((shard) =>
      finding('shards', shardLine(shard), shard.state !== 'ok', 'see the alarms below'),
    ),
    ...(totals.unavailableSlots > 0 ? [] : [finding('slots', availabilityLine(summary), false, '')]),
    ...moves
      .filter(({ endedAt }) => endedAt === 0)
      .map((move) => finding('migrations', moveLine(move), isDown(move.from) || isDown(move.to), remedy)),
  ];
}

function totalsLine({ shards, totals }: ClusterSummary): string {
  const { nodes, nodesUp, keys, bytes, withoutKeys, rates, withoutRates } = totals;
  const except = (names: readonly string[]): string =>
    names.length === 0 ? '' : ` (without ${names.join(', ')})`;
  return [
    `${counted(shards.length, 'shard')}, ${nodesUp} of ${counted(nodes, 'node')} up`,
    `${counted(keys, 'key')}, ${sizeOf(bytes)}${except(withoutKeys)}`,
    ...(withoutRates.length === shards.length ? [] : [`${ratesText(rates)}${except(withoutRates)}`]),
  ].join('; ');
}

function availabilityLine({ totals, shards, unavailable }: ClusterSummary): string {
  const isKnown = shards.every(({ problem }) => problem !== NOT_ASKED);
  if (totals.unavailableSlots === 0)
    return isKnown ? 'all slots are available' : 'the state of the slots of other shards is unknown';
  return `${counted(totals.unavailableSlots, 'slot')} UNAVAILABLE: ${briefly(unavailable.map(({ slots }) => slots).join())}`;
}

function shardLine({ name, state, slots, slotCount, keys, bytes, rates }: ShardSummary): string {
  const facts = [
    ...(state === 'ok' ? [] : [state]),
    `${counted(slotCount, 'slot')}${slotCount === 0 ? '' : ` (${briefly(slots)})`}`,
    ...(state === 'unreachable' ? [] : [counted(keys, 'key'), sizeOf(bytes)]),
    ...(rates === null ? [] : [ratesText(rates)]),
  ];
  return `${name}: ${facts.join(', ')}`;
}

function ratesText({ writes, reads }: Rates): string {
  return `${rateText(writes)} writes/s, ${rateText(reads)} reads/s`;
}

/** A rate below 10 keeps its decimal, so that a few commands do not look like none. */
function rateText(perSecond: number): string {
  return `${perSecond < 10 ? perSecond : Math.round(perSecond)}`;
}

function shardTable(shards: readonly ShardSummary[]): string[] {
  const head = [
    'SHARD',
    'STATE',
    'LEADER',
    'UP',
    'SLOTS',
    'KEYS',
    'SIZE',
    'WRITES/S',
    'READS/S',
    'REJECTED/S',
  ];
  const rows = shards.map(({ name, state, leader, nodesUp, urls, slotCount, keys, bytes, rates }) => [
    name,
    state,
    leader ?? '-',
    `${nodesUp}/${urls.length}`,
    `${slotCount}`,
    ...(state === 'unreachable' ? ['-', '-'] : [`${keys}`, sizeOf(bytes)]),
    ...(rates === null ? ['-', '-', '-'] : [rates.writes, rates.reads, rates.rejected].map(rateText)),
  ]);
  return columns([head, ...rows]);
}

function slotMap(summary: ClusterSummary): string[] {
  const rows = summary.shards.map((shard) => {
    const cells = slotCells(summary, shard).map((cell) => MAP_SIGNS[cell]);
    return [shard.name, cells.join(''), briefly(shard.slots)];
  });
  return columns([['SHARD', `SLOT MAP  ${MAP_KEY}`, 'RANGES'], ...rows]);
}
