/** Decides which alarms stop a rollout, and what a run reports at its end. */
import { ALARM_KINDS } from '../../server/health/alarms.ts';
import type { Alarm } from '../../server/status.ts';
import type { Statuses } from './live-cluster.ts';

export interface OpenAlarm extends Alarm {
  /** The names of the nodes that have raised it. */
  readonly nodes: readonly string[];
}

const OF_SMALL_MEMORY: ReadonlySet<string> = new Set([
  'member-too-small',
  'memory-nearly-full',
  'memory-full',
]);
/** An alarm that takes the place of a worse one is an improvement. */
const WORSE: Readonly<Record<string, string>> = { 'memory-nearly-full': 'memory-full' };

export function openAlarms(statuses: Statuses): OpenAlarm[] {
  const open = new Map<string, OpenAlarm>();
  for (const [node, { alarms = [] }] of statuses)
    for (const alarm of alarms) {
      const key = `${alarm.name} ${alarm.member}`;
      open.set(key, { ...alarm, nodes: [...(open.get(key)?.nodes ?? []), node] });
    }
  return [...open.values()];
}

/**
 * Returns the alarms that the run may have caused. They are compared by name, because many move with the
 * leader. A node that did not respond before the run may have had any. An alarm that only a newer
 * release knows counts too.
 */
export function stoppingAlarms(before: Statuses, now: Statuses, allowsEviction: boolean): OpenAlarm[] {
  const earlier = new Set(openAlarms(before).map(({ name }) => name));
  return openAlarms(now).filter(
    ({ name, nodes }) =>
      !earlier.has(name) &&
      !earlier.has(WORSE[name] ?? name) &&
      nodes.some((node) => before.has(node)) &&
      (ALARM_KINDS.find((kind) => kind.name === name)?.stopsRollout ?? true) &&
      !(allowsEviction && OF_SMALL_MEMORY.has(name)),
  );
}

export function describeAlarm({ name, nodes, message }: OpenAlarm): string {
  return `${name} (${nodes.join(', ')}): ${message}`;
}

export interface Outcome {
  readonly names: readonly string[];
  readonly statuses: Statuses;
  /** What the folder lacks, and the operator has chosen to keep. */
  readonly kept: readonly string[];
  /** The other differences from the folder, as sentences. */
  readonly omitted: readonly string[];
  /** What else is left for the operator to do. */
  readonly reminders: readonly string[];
}

/** Returns what keeps the cluster from being healthy. */
export function problemsOf({ names, statuses, kept }: Outcome): string[] {
  const alarms = openAlarms(statuses).filter(
    ({ name }) => name !== 'upgrade-to-finalize' && !(name === 'file-differs' && kept.length > 0),
  );
  const versions = Array.from(statuses, ([name, { version }]) => `${name} ${version}`).join(', ');
  const isMixed = new Set(Array.from(statuses.values(), ({ version }) => version)).size > 1;
  return [
    ...names.filter((name) => !statuses.has(name)).map((name) => `${name} does not respond`),
    ...(isMixed
      ? [`the nodes run different releases (${versions}); run kvorum apply --release with one of them`]
      : []),
    ...alarms.map((alarm) => `${describeAlarm(alarm)}\n    What to do: ${alarm.remedy}`),
  ];
}

export function summaryOf(outcome: Outcome): string[] {
  const { names, statuses, kept, omitted, reminders } = outcome;
  const problems = problemsOf(outcome);
  const match = kept.length + omitted.length === 0 ? ' The cluster matches the folder.' : '';
  const canFinalize = [...statuses.values()].some(
    ({ role, upgrade }) => role === 'leader' && upgrade?.waitsFor.length === 0,
  );
  return [
    problems.length === 0
      ? `Ready: ${names.join(', ')}.${match}`
      : [`Applied to ${names.join(', ')}, but the cluster needs attention:`, ...problems].join('\n  '),
    ...kept.map((text) => `Kept until you pass --prune: ${text}`),
    ...omitted,
    ...reminders,
    ...(canFinalize
      ? ['When you no longer need to return to the previous release, run kvorum apply --finalize.']
      : []),
  ];
}
