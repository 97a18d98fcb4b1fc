/**
 * Alerts whose conditions take too long to reproduce with real nodes. promtool evaluates them on synthetic
 * series.
 */
import { writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { describe, expect, test } from 'vitest';
import { hasTool } from '../../support/tools.ts';
import { run } from '../../support/processes.ts';
import { folder } from '../../support/resources.ts';

const up = (cluster: string): string => `up{job="kvorum",cluster="${cluster}"}`;
const GONE = '1x10 stale';
const PRESENT = '1x30';

describe.runIf(hasTool('promtool'))('alert rules', () => {
  test.for<[string, Record<string, string>, string[], string?]>([
    ['healthy clusters', { [up('a')]: PRESENT, [up('b')]: PRESENT }, []],
    ['no target was ever discovered', {}, ['alertname="KvorumNoTargets"']],
    ['the only cluster is gone', { [up('a')]: GONE }, ['alertname="KvorumNoTargets",cluster="a"']],
    [
      'one of two clusters is gone',
      { [up('a')]: PRESENT, [up('b')]: GONE },
      ['alertname="KvorumNoTargets",cluster="b"'],
    ],
    [
      'a backup is overdue',
      { [up('a')]: PRESENT, 'kvorum_alarm{cluster="a",alarm="backup-overdue",level="warning"}': PRESENT },
      ['alertname="KvorumBackupOverdue",cluster="a"'],
    ],
    [
      'a transaction stays open',
      { [up('a')]: PRESENT, 'kvorum_alarm{cluster="a",alarm="transaction-open",level="error"}': PRESENT },
      ['alertname="KvorumTransactionOpen",cluster="a"'],
    ],
    [
      'a transfer has stopped',
      { [up('a')]: PRESENT, 'kvorum_alarm{cluster="a",alarm="live-transfer",level="warning"}': PRESENT },
      ['alertname="KvorumLiveTransfer",cluster="a"'],
      'warning',
    ],
  ])('exactly the expected alerts fire: %s', async ([, series, firing, severity = 'critical']) => {
    const check = {
      expr: 'count by (alertname, cluster, severity) (ALERTS{alertstate="firing"})',
      eval_time: '20m',
      exp_samples: firing.map((labels) => ({ labels: `{${labels},severity="${severity}"}`, value: 1 })),
    };
    const leaders = Object.fromEntries(
      ['a', 'b'].map((name) => [`kvorum_has_leader{cluster="${name}"}`, PRESENT]),
    );
    const input = Object.entries({ ...leaders, ...series }).map(([name, values]) => ({
      series: name,
      values,
    }));
    const tests = [{ interval: '1m', input_series: input, promql_expr_test: [check] }];
    const file = join(folder(), 'test.json');
    writeFileSync(file, JSON.stringify({ rule_files: [resolve('deploy/prometheus/alerts.yml')], tests }));
    expect(await run('promtool', ['test', 'rules', file])).toContain('SUCCESS');
  });
});
