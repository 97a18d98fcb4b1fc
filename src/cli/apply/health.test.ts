import { expect, test } from 'vitest';
import { stoppingAlarms, summaryOf } from './health.ts';
import type { Statuses } from './live-cluster.ts';

function statusesOf(alarms: Record<string, string | undefined>, ofFirst = {}): Statuses {
  const entries = Object.entries(alarms).map(
    ([node, name], at) =>
      [node, { version: '1', alarms: name ? [{ name }] : [], ...(at === 0 && ofFirst) }] as const,
  );
  return new Map(entries) as unknown as Statuses;
}

test.each([
  [{ n1: '' }, { n1: 'backup-failing' }, false, true],
  [{ n1: 'disk-slow' }, { n1: 'memory-full' }, false, true],
  [{ n1: '' }, { n1: 'memory-full' }, true, false],
  [{ n1: '' }, { n1: 'backup-failing' }, true, true],
  [{ n1: 'backup-failing', n2: '' }, { n1: '', n2: 'backup-failing' }, false, false],
  [{ n1: 'memory-full' }, { n1: 'memory-nearly-full' }, false, false],
  [{ n1: 'memory-nearly-full' }, { n1: 'memory-full' }, false, true],
  [{ n1: '' }, { n1: '', n2: 'disk-nearly-full' }, false, false],
  [{ n1: '' }, { n1: 'settings-differ' }, false, false],
  [{ n1: '' }, { n1: 'of-a-newer-release' }, false, true],
])('from %j to %j, with consent to eviction %s, the rollout stops: %s', (before, now, allows, stops) => {
  expect(stoppingAlarms(statusesOf(before), statusesOf(now), allows).length > 0).toBe(stops);
});

test.each([
  ['', {}, [], /^Ready: n1, n2. The cluster matches the folder.$/],
  ['backup-failing', {}, [], /^Applied.*\n +backup-failing \(n1\)/],
  ['file-differs', {}, [], /^Applied/],
  ['file-differs', {}, ['a user'], /^Ready: n1, n2.\nKept until you pass --prune: a user$/],
  ['upgrade-to-finalize', { role: 'leader', upgrade: { waitsFor: [] } }, [], /^Ready.*\n.*--finalize/],
  ['', { role: 'leader', version: '2', upgrade: { waitsFor: [{}] } }, [], /^Applied.*\n.*\(n1 2, n2 1\).*$/],
])('a run that ends with the alarm %j and %j, and keeps %j, reports %s', (alarm, ofFirst, kept, report) => {
  const statuses = statusesOf({ n1: alarm, n2: '' }, ofFirst);
  expect(summaryOf({ names: ['n1', 'n2'], statuses, kept, omitted: [], reminders: [] }).join('\n')).toMatch(
    report,
  );
});
