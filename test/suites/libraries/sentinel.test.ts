/**
 * Applications that are configured for Redis Sentinel, together on one cluster, through a frozen leader, a
 * killed leader and a rolling restart.
 *
 * Each program writes increasing numbers, and prints `acknowledged <number> <time>`. A worker prints
 * `done <number> <time>`. Sidekiq and Celery lose a job whose delivery is interrupted, as they do with Redis,
 * so they also put each job into a queue without a worker. The programs fail on any error that is not a
 * connection error, where their library has such a class. They use TLS if `KVORUM_TLS_CA` is set.
 */
import { spawnSync } from 'node:child_process';
import { resolve } from 'node:path';
import { expect, onTestFailed, test } from 'vitest';
import type { Cluster } from '../../support/nodes/cluster.ts';
import { environmentOf } from '../../support/nodes/credentials.ts';
import {
  sentinelOf,
  startInstalledWithSentinels,
  startWithSentinels,
} from '../../support/nodes/sentinels.ts';
import { present, PYTHON } from '../../support/tools.ts';
import { hasExited, Program } from '../../support/processes.ts';
import { ioredisOf, stopAfterTest } from '../../support/resources.ts';
import { waitFor } from '../../support/wait.ts';

const RUBY = '/usr/bin/ruby';
const file = (name: string): string => resolve(import.meta.dirname, name);

interface Library {
  readonly name: string;
  /** The commands of the writer, and of a separate worker. They get the Sentinel ports as arguments. */
  readonly commands: readonly (readonly string[])[];
  readonly hasWorker?: true;
  /** Returns the texts in the store that each contain one written number, and the pattern that finds it. */
  readonly stored: readonly [command: readonly [string, ...string[]], number: RegExp];
}

const listOf = (key: string, number = /(\d+)/): Library['stored'] => [['LRANGE', key, '0', '-1'], number];
const inNode = (name: string): string[][] => [[process.execPath, file('sentinel-program.ts'), name]];
const inPython = (...names: string[]): string[][] => names.map((name) => [PYTHON, file('sentinel.py'), name]);

const LIBRARIES: readonly Library[] = [
  { name: 'ioredis', commands: inNode('ioredis'), stored: listOf('ioredis') },
  { name: 'node-redis', commands: inNode('node-redis'), stored: listOf('node-redis') },
  { name: 'redis-py', commands: inPython('redis-py'), stored: listOf('redis-py') },
  { name: 'phpredis', commands: [['php', file('sentinel.php')]], stored: listOf('phpredis') },
  {
    name: 'BullMQ',
    commands: inNode('BullMQ'),
    hasWorker: true,
    stored: [['KEYS', 'bull:jobs:job-*'], /job-(\d+)$/],
  },
  {
    name: 'Sidekiq',
    commands: [
      [RUBY, file('sentinel.rb')],
      ['/usr/bin/sidekiq', '-r', file('sentinel.rb'), '-c', '2'],
    ],
    hasWorker: true,
    stored: listOf('queue:Sidekiq', /"args":\[(\d+)\]/),
  },
  {
    name: 'Celery',
    commands: inPython('celery', 'celery-worker'),
    hasWorker: true,
    stored: listOf('Celery', /"job-(\d+)"/),
  },
];

const installed = [
  present('python3-celery', spawnSync(PYTHON, ['-c', 'import celery, redis']).status === 0),
  present('ruby-sidekiq', spawnSync(RUBY, ['-e', 'require "sidekiq"']).status === 0),
  present('php-redis', spawnSync('php', ['--re', 'redis']).status === 0),
].every(Boolean);

/** The running programs of one library. */
class Application {
  readonly library: Library;
  readonly #programs: readonly Program[];

  constructor(library: Library, cluster: Cluster, ports: readonly string[]) {
    this.library = library;
    const env = {
      KVORUM_PASSWORD: 'secret',
      ...environmentOf(cluster.nodes[0]!),
      SENTINEL_PORTS: ports.join(' '),
      C_FORCE_ROOT: '1',
      PYTHONPATH: file('../../../deploy/celery'),
      PYTHONDONTWRITEBYTECODE: '1',
    };
    this.#programs = library.commands.map(([program = '', ...args]) =>
      stopAfterTest(new Program(program, [...args, ...ports], { env })),
    );
    onTestFailed(() => console.log(`${library.name}:\n${this.#errors}`));
  }

  get #errors(): string {
    return this.#programs.map(({ err }) => err.slice(-2000)).join('\n');
  }

  /** Returns the time of each number's event. */
  times(event: 'acknowledged' | 'done'): Map<number, number> {
    const lines = this.#programs.flatMap(({ out }) => [
      ...out.matchAll(new RegExp(`^${event} (\\d+) (.+)\n`, 'gm')),
    ]);
    return new Map(lines.map(([, number, time]) => [Number(number), Number(time)]));
  }

  /** Resolves to the time from `since` until a write was acknowledged and, if it is a job, was done. */
  resumed(since: number): Promise<number> {
    return waitFor(`${this.library.name} to resume`, () => {
      if (this.#programs.some(({ child }) => hasExited(child)))
        throw new Error(`${this.library.name} has exited:\n${this.#errors}`);
      const done = this.library.hasWorker ? this.times('done') : undefined;
      const ends = [...this.times('acknowledged')]
        .filter(([number, time]) => time > since && (done?.get(number) ?? (done ? 0 : time)) > since)
        .map(([number, time]) => Math.max(time, done?.get(number) ?? 0));
      return ends.length > 0 && Math.round(Math.min(...ends) - since);
    });
  }
}

/** Waits until a node logs its election after `since`, and returns the time of that. */
function electionAfter(cluster: Cluster, since: number): Promise<number> {
  return waitFor('an election', () => {
    const lines = cluster.nodes.flatMap(
      (node) => cluster.logOf(node).match(/^.*this node leads in term.*\}$/gm) ?? [],
    );
    const times = lines.map((line) =>
      new Date((JSON.parse(line) as { time: string | number }).time).getTime(),
    );
    return times.sort((a, b) => a - b).find((time) => time >= since);
  });
}

test.skipIf(!installed).for([
  { title: '--sentinel-port', start: () => startWithSentinels(3, ['--password', 'secret']) },
  { title: '--sentinel-port on the installed cluster', start: () => startInstalledWithSentinels() },
])(
  'with $title, every library resumes after each failover and loses no acknowledged write',
  { timeout: 400_000 },
  async ({ title, start }) => {
    const cluster = await start();
    // The worst case for a freeze: every library asks the frozen node first.
    const ports = [await cluster.leader(), ...(await cluster.followers())].map(
      (node) => `${sentinelOf(node).port}`,
    );
    const applications: Application[] = [];
    // Started together, they can starve the nodes into an election, which Sidekiq's startup does not survive.
    for (const library of LIBRARIES) {
      const application = new Application(library, cluster, ports);
      applications.push(application);
      await application.resumed(0);
    }
    const resumed = (since: number): Promise<number[]> =>
      Promise.all(applications.map((each) => each.resumed(since)));
    const settle = async (): Promise<void> => {
      await cluster.connected();
      await resumed(Date.now());
    };
    const rows = new Map<string, number[]>();
    const failOver = async (fault: string, cause: () => unknown): Promise<void> => {
      const since = Date.now();
      await cause();
      rows.set(fault, await resumed(await electionAfter(cluster, since)));
    };
    await settle();

    const frozen = (await cluster.leader()).process!;
    await failOver('freeze', () => frozen.kill('SIGSTOP')).finally(() => frozen.kill('SIGCONT'));
    await settle();

    const killed = await cluster.leader();
    await failOver('kill -9', () => cluster.kill(killed));
    await cluster.launch(killed);
    await settle();

    for (const follower of await cluster.followers()) {
      await cluster.restart(follower, 'SIGTERM');
      await settle();
    }
    const last = await cluster.leader();
    await failOver('restart', () => cluster.restart(last, 'SIGTERM'));
    await settle();

    const leader = await cluster.leader();
    const redis = ioredisOf(leader, { password: leader.credentials?.password ?? 'secret' });
    const table: Record<string, object> = {};
    for (const [at, application] of applications.entries()) {
      const { name, stored } = application.library;
      const [command, pattern] = stored;
      const acknowledged = [...application.times('acknowledged').keys()];
      const texts = (await redis.call(...command)) as string[];
      const found = new Set(texts.map((text) => Number(pattern.exec(text)?.[1])));
      const lost = acknowledged.filter((number) => !found.has(number));
      expect.soft(lost, `the writes that ${name} has lost`).toEqual([]);
      const times = Object.fromEntries([...rows].map(([fault, ms]) => [fault, ms[at]]));
      table[name] = { ...times, acknowledged: acknowledged.length };
    }
    console.log(`${title}: ms from the election until the library resumed`);
    console.table(table);
  },
);
