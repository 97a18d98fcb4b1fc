/**
 * Runs `npm run bench` at a tiny size. The suites must complete and produce figures; their values are not
 * checked.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { expect, test } from 'vitest';
import { SHAPES } from '../../../bench/memory/shapes.ts';
import type { Report } from '../../../bench/results.ts';
import { versionOf } from '../../../bench/systems.ts';
import { OPERATIONS } from '../../../bench/workloads.ts';
import { hasTool } from '../../support/tools.ts';
import { Program, run } from '../../support/processes.ts';
import { folder } from '../../support/resources.ts';

const ROOT = join(import.meta.dirname, '../../..');
const REDIS_8 = process.env['REDIS_SERVERS']
  ?.split(delimiter)
  .find((program) => versionOf(program, ['--version'])?.startsWith('8.'));

test.runIf(hasTool('redis-server'))(
  'the benchmark runs every operation, and reports as text and JSON',
  async () => {
    const out = folder();
    const tiny =
      '--suite core,types,json,features,scripts,size,collections,costs --only redis-1,kvorum-1 --keys 200 --seconds 0.01 --rounds 1 --warm-up 0.01';
    const printed = await run(process.execPath, [
      join(ROOT, 'bench/main.ts'),
      ...tiny.split(' '),
      `--out=${out}`,
    ]);
    const { results } = JSON.parse(readFileSync(join(out, 'bench.json'), 'utf8')) as Report;
    const verbs = results.filter(({ system }) => system === 'kvorum-1').map(({ workload }) => workload.verb);
    const filling = ['HSET ten', 'SADD ten', 'ZADD ten', 'RPUSH ten', 'XADD small'];
    expect(new Set([...verbs, ...filling])).toEqual(new Set(Object.keys(OPERATIONS)));
    for (const unit of ['hashes', 'sets', 'sorted sets', 'lists', 'stream entries'])
      expect(printed).toMatch(new RegExp(`200 ${unit}: longest stall, ms +\\| \\d`));
    expect(printed).toMatch(/first page ms +\| – +\| \d/);
    expect(printed).toMatch(/restart ÷ Redis +\| \d/);
    if (process.platform === 'linux') expect(printed).toMatch(/CPU, one node ÷ Redis[^|]+\| \d/);
  },
);

test.runIf(REDIS_8 !== undefined)('the benchmark compares three nodes with replicated Redis', async () => {
  const tiny = '--suite core --only redis8-3,kvorum-3 --keys 200 --seconds 0.01 --rounds 1 --warm-up 0.01';
  const printed = await run(process.execPath, [
    join(ROOT, 'bench/main.ts'),
    ...tiny.split(' '),
    `--redis8=${REDIS_8}`,
    `--out=${folder()}`,
  ]);
  expect(printed.match(/÷ Redis 8 with WAITAOF[^|]+\| \d/g)).toHaveLength(3);
});

test('the memory benchmark runs the operations of every shape', async () => {
  const printed = await run(
    process.execPath,
    argumentsOf('memory/main.ts --keys 20 --seconds 0.01 --skip restart'),
  );
  expect(printed.match(/\| kvorum \| 20 /g)).toHaveLength(SHAPES.length);
  for (const name of SHAPES.flatMap(({ operations }) => Object.keys(operations)))
    expect(printed).toContain(`| ${name} `);
});

test.runIf(process.platform === 'linux')(
  'the benchmark of interfaces measures each kind of case',
  async () => {
    const tiny = '--rounds 1 --seconds 0.01 --scale 0.001 --match (get,.50|last.10|Sub,.1|restore|clear.10)';
    const printed = await run(process.execPath, argumentsOf(`interfaces/main.ts ${tiny}`));
    expect(printed.match(/; \d+ \w+ +\| \d/g)).toHaveLength(5);
  },
);

test.runIf(REDIS_8 !== undefined)(
  'the benchmark of routes measures each load through each interface',
  async () => {
    const tiny = `--clients 2 --rounds 1 --seconds 0.01 --warm-up 0.01 --match (ET.60|transaction|limiter) --redis8 ${REDIS_8}`;
    const printed = await run(process.execPath, argumentsOf(`routes/main.ts ${tiny}`));
    expect(printed.match(/^\| [^|]+\| [^|]+(\| [\d.kM]+ +){5}\|/gm)).toHaveLength(16);
  },
);

test('the benchmark of the warm-up reports a start and a failover', async () => {
  const printed = await run(process.execPath, argumentsOf('warm-up.ts --seconds 0.1 --rounds 1'));
  expect(printed).toMatch(/^\| kvorum( +\| [\d.k]+){4} +\|$/m);
});

test('the benchmark of blocking measures each call', async () => {
  const printed = await run(process.execPath, argumentsOf('blocking.ts --keys 100'));
  expect(printed).toMatch(/\| connect: mirror +\| \d/);
});

test('the eviction benchmark reports each load under each policy', async () => {
  const printed = await run(process.execPath, argumentsOf('memory/main.ts --eviction --keys 200'));
  expect(printed.match(/\| \d+\.\d % \(\d+\)/g)).toHaveLength(10);
});

test.runIf(hasTool('redis-server'))(
  'the memory benchmark fills, upgrades and restarts a node beside Redis',
  async () => {
    const printed = await run(process.execPath, [
      ...argumentsOf('memory/main.ts --match sessions --memory 256mb --skip kvorum,commands --upgrade'),
      '--redis8=redis-server',
      `--against=${ROOT}`,
    ]);
    expect(printed).toMatch(/\| other +\| ([\d,]+) +\| \d.*\n.*\| redis +\| \1 /);
    expect(printed).toMatch(/after the upgrade.*\n.*\n\| sessions[^|]+\| \d/);
  },
);

test.each([
  ['main.ts --redis8 /missing/redis-server', '--redis8: cannot run /missing/redis-server'],
  ['main.ts --only redis8-3', 'redis8-3 needs --redis8'],
  ['main.ts --match nothing', /--match: nothing selects nothing.*\n +SET c=1/],
  ['main.ts --match (', '--match: Invalid regular expression'],
  ['commands/main.ts --keys 10', "Unknown option '--keys'\n--help"],
  ['memory/main.ts --upgrade', '--upgrade needs --against'],
  ['memory/main.ts --memory much', '--memory: much is not a usable size'],
])('bench/%s fails with the cause', async (line, cause) => {
  const { code, err } = await new Program(process.execPath, argumentsOf(line)).ended;
  expect(err).toMatch(cause);
  expect(code).toBe(1);
});

test('the benchmark rejects a Redis without WAITAOF before it starts a server', async () => {
  const program = join(folder(), 'redis-server');
  writeFileSync(program, '#!/bin/sh\necho Redis server v=7.0.15\n', { mode: 0o755 });
  await expect(run(process.execPath, [...argumentsOf('main.ts --redis8'), program])).rejects.toThrow(
    'is Redis 7.0.15, which has no WAITAOF',
  );
});

test('the benchmark of tables reports a row for each selected table', async () => {
  // Its exit code depends on timings.
  const { out } = await new Program(process.execPath, argumentsOf('tables/main.ts --match sessions')).ended;
  expect(out).toMatch(/^\| sessions \| 10,000( \| [\d.]+){6} \|$/m);
});

test.each([
  ['keys', 3],
  ['streams', 4],
])('the comparison of builds reports ratios for each command on %s', async (workload, commands) => {
  const printed = await run(
    process.execPath,
    argumentsOf(`builds.ts --workload ${workload} --sizes 3000 --rounds 1`),
  );
  expect(printed.match(/^\| [A-Z ]+ \| 3000( \| [\d.]+){3} \|$/gm)).toHaveLength(commands);
});

test('--help lists the options of a benchmark', async () => {
  expect(await run(process.execPath, argumentsOf('commands/main.ts --help'))).toMatch(/^--sizes a,b/m);
});

function argumentsOf(line: string): string[] {
  const [program = '', ...args] = line.split(' ');
  return [join(ROOT, 'bench', program), ...args];
}
