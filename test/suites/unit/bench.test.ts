/** Tests the parts of the benchmark in which a bug would produce plausible but incorrect figures. */
import { expect, test } from 'vitest';
import { violations } from '../../../bench/allocations/budgets.ts';
import { ReplyCounter } from '../../../bench/reply-counter.ts';
import { buildsOf } from '../../../bench/report/builds.ts';
import { ratiosOf } from '../../../bench/report/ratios.ts';
import type { Result } from '../../../bench/results.ts';
import { workloadOf } from '../../../bench/workloads.ts';

test('counts a reply only when its last byte arrives, wherever the input is split', () => {
  const bytes = Buffer.from('+OK\r\n:-12\r\n*0\r\n*2\r\n$0\r\n\r\n*1\r\n$10\r\n\r\n-ERR\r\n$-\r\n');
  for (let cut = 1; cut < bytes.length; cut += 1) {
    const counter = new ReplyCounter();
    counter.missing = 4;
    expect(counter.count(bytes, cut)).toBeNull();
    expect(counter.missing).toBeGreaterThan(0);
    expect(counter.count(bytes.subarray(cut), bytes.length - cut)).toBeNull();
    expect(counter.missing).toBe(0);
  }
});

test.each(['-BUSY\r\n', '$-1\r\n', '*-1\r\n', '*2\r\n+OK\r\n-OOM\r\n', '+OK\r\n+OK\r\n'])(
  'reports %j as an unexpected reply',
  (text) => {
    const counter = new ReplyCounter();
    counter.missing = 1;
    expect(counter.count(Buffer.from(text), text.length)).toContain('unexpected reply');
  },
);

const SET = workloadOf('SET');
const usage = (cpuUs: number) => ({
  cpuUs,
  busiestThreadUs: 1,
  mainThreadUs: 1,
  userUs: cpuUs ** 2,
  residentMb: 1,
});
const rest = { operations: 1, p50Ms: 1, p99Ms: 1, p999Ms: 1, maxMs: 1, generator: usage(1) };
const result = (system: string, rates: number[], cpu: number[]): Result => ({
  system,
  workload: SET,
  samples: rates.map((opsPerSecond) => ({ ...rest, opsPerSecond, servers: cpu.map(usage) })),
});

test('two builds are compared round by round', () => {
  const results = [result('kvorum-1', [10, 400], [3]), result('other-1', [10, 100], [4])];
  const table = buildsOf({ machine: '', seconds: 1, rounds: 2, systems: [], results, sizes: [] });
  expect(table.replaceAll(/ +/g, ' ').split('\n').slice(2)).toEqual([
    '| SET c=50 P=1 | kvorum-1 ÷ other-1 | 2.000 ± 1.386 | 0.750 ± 0.000 | 1.000 ± 0.000 | 0.563 ± 0.000 |',
  ]);
});

test('computes ratios from medians, and projections from the busiest process', () => {
  const results = [
    result('etcd-3', [10, 1, 11], [180, 90, 90]),
    result('kvorum-3', [900, 40, 50], [10, 20, 5]),
  ];
  const systems = results.map(({ system }) => ({ name: system, version: '', promise: '' }));
  const table = ratiosOf({ machine: '', seconds: 1, rounds: 3, systems, results, sizes: [] });
  expect(table.replaceAll(/ +/g, ' ').split('\n').slice(2)).toEqual([
    '| ops/s, three nodes ÷ etcd: SET c=50 P=1 | 5.00 |',
    '| … projection for a core per process: SET c=50 P=1 | 9.00 |',
    '| CPU of all nodes, etcd ÷ three nodes: SET / GET c=50 P=1 | 10.3 / – |',
  ]);
});

test('reports allocations that are above or far below their budget, have no budget, or were not counted', () => {
  expect(
    violations({ near: 104, above: 112, below: 0, added: 1 }, { near: 100, above: 100, below: 100, gone: 1 }),
  ).toEqual([
    'above: 112 bytes, above the budget of 100',
    'below: 0 bytes, far below the budget of 100',
    'added: no budget',
    'gone: not counted',
  ]);
});
