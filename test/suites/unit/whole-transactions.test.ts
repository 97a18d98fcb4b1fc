/**
 * Generates transactions from the whole command table, and runs each under limits that stop each of its
 * commands in turn. A transaction must return every reply, or change nothing, and a follower must agree.
 */
import { describe, expect, test } from 'vitest';
import { limitOf } from '../../../src/server/activity/limits.ts';
import { JsonReply } from '../../../src/server/json/json-reply.ts';
import { meter } from '../../../src/store/base/meter.ts';
import { allowanceWith, REQUEST_BYTES_MIN } from '../../../src/store/budget.ts';
import { type Call, type DataCommand, keysOf, mayWrite, type Run } from '../../../src/store/command.ts';
import { clusterKeyCommands, clusterScanCommands } from '../../../src/store/commands/cluster-keys.ts';
import { rollbackCommand } from '../../../src/store/commands/conditions.ts';
import type { StateMachine } from '../../../src/store/state-machine.ts';
import { dataCommands, dataSubcommands } from '../../../src/store/table.ts';
import { call, Harness, type Reply, restored, snapshotOf } from '../../../src/store/testing/harness.ts';
import { Random } from '../../sim/random.ts';
import { argumentsFor, fixtureFor, NAMES, prerequisitesOf } from '../../support/lock-requests.ts';
import { SEED } from '../../support/seed.ts';

const COMMANDS: readonly DataCommand[] = [
  ...dataCommands.values(),
  ...dataSubcommands.values(),
  ...clusterKeyCommands,
  ...clusterScanCommands,
].filter(({ flags, absent }) => !flags.includes('no_multi') && absent !== true);
const PREVIEW: Call = { command: rollbackCommand, args: [rollbackCommand.name, 'preview'] };
const AMPLE = 2 ** 30;
/** Short, because every digest hashes it. */
const PADDING = 'x'.repeat(8192);
/**
 * Uses up the memory that every request gets, so that any later command can be the one to exceed its budget.
 */
const MEMORY_PADDING = call('MGET', ...Array<string>(REQUEST_BYTES_MIN / PADDING.length).fill('padding'));

interface Limits {
  readonly steps?: number;
  readonly bytes?: number;
  readonly replyBytes?: number;
}

/** A leader, and a follower that has started from a snapshot and applies the bytes of the entries. */
class Nodes {
  readonly leader = new Harness();
  readonly lease = String(this.leader.run('KVORUM.LEASE', 'GRANT', '100000000'));
  readonly #follower: StateMachine;

  constructor() {
    this.leader.run('CONFIG', 'SET', 'request-step-limit', '0');
    this.#follower = restored(snapshotOf(this.leader.store));
  }

  /** Runs a transaction, or a single command if `calls` is no array. */
  run(calls: readonly Call[] | Call, { steps = 0, bytes = AMPLE, replyBytes }: Limits = {}): Reply {
    const { leader } = this;
    this.#catchUp();
    // CONFIG SET accepts no limit that is low enough.
    const setSteps = (value: number): void => {
      for (const { meta } of [leader.store, this.#follower])
        meta.set('settings', 'request-step-limit', String(value));
    };
    setSteps(steps);
    leader.allowance = allowanceWith(leader.store.bytes, AMPLE, bytes);
    leader.capacity = replyBytes === undefined ? undefined : { bytes: replyBytes, isEscaped: true };
    const reply = 'command' in calls ? leader.write(calls) : leader.transaction(calls);
    [leader.allowance, leader.capacity] = [null, undefined];
    this.#catchUp();
    setSteps(0);
    return reply;
  }

  /** Returns the steps and bytes that the transaction has taken after each of its calls. */
  costsOf(calls: readonly Call[]): { steps: number; bytes: number }[] {
    const costs: { steps: number; bytes: number }[] = [];
    const observed = calls.map(({ command, args }): Call => {
      const run: Run = (context, given, reply) => {
        try {
          command.run(context, given, reply);
        } finally {
          costs.push({ steps: meter.steps, bytes: AMPLE - meter.left });
        }
      };
      return { command: { ...command, run }, args };
    });
    this.run([...observed, PREVIEW]);
    return costs;
  }

  /** Returns the digest of the state, on which both nodes must agree. */
  digest(): string {
    this.#catchUp();
    const digest = this.leader.store.digest();
    expect(this.#follower.digest(), 'the follower').toBe(digest);
    return digest;
  }

  #catchUp(): void {
    const follower = this.#follower;
    for (const payload of this.leader.payloads.slice(follower.appliedIndex))
      follower.applyBatch(follower.appliedIndex + 1, payload);
  }
}

/** Returns a call of the command, after giving its keys values that it accepts. */
function prepareCall(nodes: Nodes, random: Random, command: DataCommand): Call {
  const args = argumentsFor(random, command, { lease: [nodes.lease] });
  const fixtures = keysOf(command, args).flatMap((key) => fixtureFor(random, command, key));
  for (const setUp of [...prerequisitesOf(command), ...fixtures]) nodes.leader.runLong(setUp);
  return { command, args };
}

function jsonBytesOf(reply: Reply): number {
  const json = new JsonReply();
  const write = (value: Reply): void => {
    if (Array.isArray(value)) {
      json.array(value.length);
      value.forEach(write);
    } else json.bulk(typeof value === 'string' && value !== 'OK' ? value : null);
  };
  write(reply);
  return json.bytes;
}

const isLimitError = (reply: Reply): boolean =>
  reply instanceof Error && /^(?:request|script|reply)_/.test(limitOf(reply.message)?.cause ?? '');

/** Returns whether a limit has stopped the request. */
function expectAllOrNothing(nodes: Nodes, calls: readonly Call[] | Call, limits: Limits): boolean {
  const about = JSON.stringify({ seed: SEED, limits, calls: [calls].flat().map(({ args }) => args) });
  const before = nodes.leader.store.digest();
  const reply = nodes.run(calls, limits);
  const after = nodes.digest();
  if (isLimitError(reply)) {
    expect(String(reply), about).toContain('not applied');
    expect(after, about).toBe(before);
    return true;
  }
  if (Array.isArray(reply)) expect(reply.filter(isLimitError), about).toEqual([]);
  expect(jsonBytesOf(reply), about).toBeLessThanOrEqual(limits.replyBytes ?? Infinity);
  return false;
}

/** Each runs a transaction under limits that stop its commands in turn, and returns how often one did. */
const SEARCHES: Readonly<Record<string, (nodes: Nodes, calls: readonly Call[]) => number>> = {
  steps: (nodes, calls) =>
    nodes.costsOf(calls).filter(({ steps }) => expectAllOrNothing(nodes, calls, { steps: steps - 1 })).length,
  memory(nodes, calls) {
    nodes.leader.run('SET', 'padding', PADDING);
    const padded = [MEMORY_PADDING, ...calls];
    const costs = nodes.costsOf(padded).slice(1);
    return costs.filter(({ bytes }) => expectAllOrNothing(nodes, padded, { bytes: bytes - 1 })).length;
  },
  'the size of its reply'(nodes, calls) {
    let stops = 0;
    while (expectAllOrNothing(nodes, calls, { replyBytes: 32 << stops })) stops++;
    return stops;
  },
};

test.each(Object.entries(SEARCHES))(
  'a transaction returns every reply or changes nothing, with a limit on %s',
  (_, search) => {
    const random = new Random(SEED);
    let stops = 0;
    for (const command of COMMANDS) {
      const nodes = new Nodes();
      const other = (): Call => prepareCall(nodes, random, random.pick(COMMANDS));
      const calls = [other(), other(), call('DEL', random.pick(NAMES))];
      calls.splice(random.pick([0, 1, 2, 3]), 0, prepareCall(nodes, random, command));
      stops += search(nodes, calls);
    }
    expect(stops).toBeGreaterThan(COMMANDS.length);
  },
);

test('a single write never changes data without a reply that fits its client', () => {
  const random = new Random(SEED);
  const long = '\0'.repeat(1000);
  const fixtures = {
    string: ['SET', 'K', long],
    list: ['RPUSH', 'K', long],
    hash: ['HSET', 'K', '1', long],
    set: ['SADD', 'K', long],
    'sorted-set': ['ZADD', 'K', '1', long],
    json: ['JSON.SET', 'K', '$', JSON.stringify({ array: ['x'.repeat(3000)] })],
  } as Record<string, string[] | undefined>;
  const stopped = new Set<string>();
  const nodes = new Nodes();
  for (const command of COMMANDS.filter(({ write, group }) => write && group in fixtures))
    for (let round = 0; round < 8; round++) {
      const args = argumentsFor(random, command, { lease: [nodes.lease] });
      for (const key of keysOf(command, args)) {
        nodes.leader.run('DEL', key);
        nodes.leader.runLong(fixtures[command.group]!.with(1, key));
      }
      const request = { command, args };
      if (mayWrite(request) && expectAllOrNothing(nodes, request, { replyBytes: 2000 }))
        stopped.add(command.name);
    }
  expect([...stopped]).toEqual(
    expect.arrayContaining(['getdel', 'getset', 'lpop', 'spop', 'hgetdel', 'zpopmin']),
  );
});

describe('the limit of one command', () => {
  const slowRead = ['JSON.GET', 'document', `$.${'a'.repeat(100_000)}`];

  test.each([
    ['a transaction', [call('DEL', 'other'), call(...slowRead), call('DEL', 'document')]],
    [
      'a script',
      call('EVAL', "redis.call('DEL', 'other') return redis.call(unpack(ARGV))", '0', ...slowRead),
    ],
  ])('rolls back %s', (_, calls) => {
    const nodes = new Nodes();
    nodes.leader.run('JSON.SET', 'document', '$', '{}');
    nodes.leader.run('SET', 'other', '1');
    const before = nodes.digest();
    expect(String(nodes.run(calls))).toMatch(/the JSON path has \d+ bytes.*; not applied$/);
    expect(nodes.digest()).toBe(before);
  });

  test('fails only that command if Redis has it too', () => {
    const nodes = new Nodes();
    const reply = nodes.run([
      call('SET', 'a', '1'),
      call('SETRANGE', 'a', '1000000000', 'x'),
      call('INCR', 'a'),
    ]);
    expect(reply).toEqual(['OK', expect.any(Error), 2]);
  });
});

test('a transaction can call a read-only script by the hash that it has just cached', () => {
  const nodes = new Nodes();
  const sha = new Harness().run('SCRIPT', 'LOAD', 'return 7') as string;
  expect(
    nodes.run([call('EVAL_RO', 'return 7', '0'), call('EVALSHA_RO', sha, '0'), call('INCR', 'a')]),
  ).toEqual([7, 7, 1]);
  nodes.digest();
});
