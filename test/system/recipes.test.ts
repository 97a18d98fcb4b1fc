/** Runs the programs of docs/guides/locks.md, as they are printed there, against three nodes. */
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { urlOf } from '../integration/cluster.ts';
import { hasPythonModule, hasTool, PYTHON } from '../integration/tools.ts';
import { Program, run } from '../support/processes.ts';
import { connectTo, folder, stopAfterTest, suiteCluster } from '../support/resources.ts';
import { until } from '../support/wait.ts';

const ROOT = join(import.meta.dirname, '../..');
const SECTIONS = readFileSync(join(ROOT, 'docs/guides/locks.md'), 'utf8').split('\n## ');
const cluster = suiteCluster(3);

function recipe(title: string, language = 'ts'): string {
  const section = SECTIONS.find((each) => each.startsWith(`${title}\n`))!;
  return section.split(`\`\`\`${language}\n`)[1]!.split('```')[0]!;
}

/** Starts a TypeScript recipe in an application that has the package installed. */
function start(title: string, ...args: string[]): Program {
  const cwd = folder();
  mkdirSync(join(cwd, 'node_modules'));
  symlinkSync(ROOT, join(cwd, 'node_modules/kvorum'));
  writeFileSync(join(cwd, 'recipe.mts'), recipe(title));
  const env = { KV: cluster.nodes.map(urlOf).join() };
  return stopAfterTest(new Program(process.execPath, ['recipe.mts', ...args], { cwd, env }));
}

async function outputOf(program: Program): Promise<string> {
  const { code, out, err } = await program.ended;
  expect([code, err]).toEqual([0, '']);
  return out;
}

async function call(...args: string[]): Promise<unknown> {
  return (await connectTo(await cluster.leader())).call(...args);
}

/** Runs a program several times at once, and expects consecutive invoices with increasing tokens. */
async function expectInvoices(runOnce: () => Promise<string>): Promise<void> {
  await call('DEL', '{billing}:last');
  const lines = await Promise.all([runOnce(), runOnce(), runOnce(), runOnce()]);
  const grants = lines.map((line) => /^invoice (\d+), token (\d+)\n$/.exec(line)!.slice(1).map(Number));
  expect(grants.toSorted((one, other) => one[1]! - other[1]!).map(([invoice]) => invoice)).toEqual([
    1, 2, 3, 4,
  ]);
  expect([await call('EXISTS', 'billing'), await call('KVORUM.LEASE', 'LIST')]).toEqual([0, []]);
}

const LOCK = 'A lock with a fencing token';

test.each([LOCK, 'Leader election', 'Service discovery'])('"%s" takes at most ten lines', (title) => {
  expect(recipe(title).trimEnd().split('\n').length).toBeLessThanOrEqual(10);
});

test('the lock in TypeScript numbers invoices without gaps or duplicates', async () => {
  await expectInvoices(() => outputOf(start(LOCK)));
});

test.runIf(hasPythonModule('redis'))('so does the lock in redis-py', async () => {
  const program = recipe(LOCK, 'python').replace('6380', `${(await cluster.leader()).port}`);
  await expectInvoices(() => run(PYTHON, ['-c', program]));
});

test.runIf(hasTool('curl') && hasTool('jq'))('so does the lock in curl, at a follower', async () => {
  const [follower] = await cluster.followers();
  const script = recipe(LOCK, 'sh').replace('localhost:7380', urlOf(follower!));
  await expectInvoices(() => run('bash', ['-c', script]));
});

test('a waiting candidate leads after the leader is killed, with a greater token', async () => {
  const first = start('Leader election', 'a');
  await first.prints('leading');
  const second = start('Leader election', 'b');
  const waiting = async (): Promise<unknown> =>
    ((await (await fetch(`${urlOf(cluster.nodes[0]!)}/v1/locks/mailer`)).json()) as { waiting: number })
      .waiting;
  await expect.poll(waiting).toBe(1);
  expect(second.out).toBe('');
  await first.stop();
  await second.prints('leading');
  const [earlier, later] = [first, second].map(({ out }) =>
    Number(/^leading with token (\d+)\n$/.exec(out)![1]),
  );
  expect(later).toBeGreaterThan(earlier!);
});

test('an instance sees another one register, and disappear after it is killed', async () => {
  const first = start('Service discovery', 'a:1');
  await first.prints('a:1\n');
  const second = start('Service discovery', 'b:2');
  await Promise.all([first.prints('a:1 b:2\n'), second.prints('a:1 b:2\n')]);
  await second.stop();
  await until('the registration ends', () => first.out.endsWith('\na:1\n'));
  expect(first.out).toBe('a:1\na:1 b:2\na:1\n');
});

test('the configuration watch follows changes across a failover', async () => {
  await call('SET', 'config/limit', '10');
  const program = start('Configuration watch');
  await program.prints('{"limit":10}\n');
  await cluster.restart(await cluster.leader());
  await call('SET', 'config/limit', '20');
  await program.prints('{"limit":20}\n');
  expect(program.out).toBe('{"limit":10}\n{"limit":20}\n');
});

test('the counter counts each event once', async () => {
  await Promise.all(['a', 'b', 'a', 'b'].map((id) => outputOf(start('An idempotent counter', id))));
  expect(await outputOf(start('An idempotent counter', 'a'))).toBe('2\n');
});

test('a second worker continues the queue after the first is killed', async () => {
  await call('RPUSH', '{mail}:queue', 'one', 'two');
  const first = start('A work queue');
  await expect.poll(() => call('LLEN', '{mail}:queue')).toBe(0);
  const second = start('A work queue');
  await first.stop();
  await call('RPUSH', '{mail}:queue', 'three');
  await second.prints('three');
  expect([first.out, second.out]).toEqual(['sending one\nsending two\n', 'sending three\n']);
});
