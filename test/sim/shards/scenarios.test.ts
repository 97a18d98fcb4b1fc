/** Each scenario narrows the plan of a run to one danger, and must meet the situations that it names. */
import { expect, test } from 'vitest';
import { type Plan, simulate } from './world.ts';

const SEEDS_MAX = 60;
const PLAIN: Partial<Plan> = {
  shards: 2,
  nodes: 2,
  trouble: 0,
  hasLongValues: false,
  orders: ['move'],
  faults: [],
};

const SCENARIOS: readonly (readonly [name: string, plan: Partial<Plan>, ...situations: string[]])[] = [
  ['release-then-crash', { faults: ['crash'], steps: ['release'] }, 'fault at release'],
  ['accept-then-crash', { faults: ['crash'], steps: ['accept'] }, 'fault at accept'],
  [
    'both-leaders-die',
    { faults: ['crashBoth'], steps: ['release', 'accept'] },
    'fault at release',
    'accepted',
  ],
  ['partition-in-the-handover', { faults: ['cut'], steps: ['release'] }, 'fault at release', 'answer lost'],
  ['late-take', { faults: ['depose'], steps: ['take'], trouble: 0.04 }, 'fault at take', 'question doubled'],
  ['late-accept-after-drop', { faults: ['cancel'], steps: ['close', 'release'] }, 'last chunk after a drop'],
  ['cancel-races-release', { faults: ['cancel'], steps: ['close'] }, 'taken back', 'move cancelled'],
  [
    'there-and-back',
    { orders: ['back'], faults: ['stall', 'disk'], steps: ['end'] },
    'slots wait for the sweep',
  ],
  ['chain', { shards: 3, actions: ['named'] }, 'key repeated after a move', 'session repeated after a move'],
  [
    'restart-from-snapshot-in-a-copy',
    { faults: ['down'], steps: ['take'], hasLongValues: true, chunkBytes: 2000 },
    'snapshot inside a long value',
    'snapshot of an old owner',
  ],
  [
    'flush-on-either-side',
    { faults: ['flush'], steps: ['offer', 'close'] },
    'flush at the old owner',
    'flush at the new owner',
  ],
  [
    'clocks-apart',
    { faults: ['clock'], steps: ['begin'], actions: ['churn'] },
    'expired in a move',
    'accepted from a later time',
  ],
  ['group-read-while-moving', { actions: ['churn'], churn: 'xclaim' }, 'accepted'],
  [
    'retry-after-the-move',
    { actions: ['named', 'swap'] },
    'key repeated after a move',
    'watch held across a move',
  ],
  ['waiting-clients-move', { actions: ['push'] }, 'client waits for a key of another shard', 'accepted'],
  ['main-down', { shards: 3, faults: ['down'], steps: ['begin'] }, 'accepted while main is down'],
  ['disk-full-at-the-new-owner', { faults: ['disk'], steps: ['offer'] }, 'disk full at the new owner'],
  [
    'user-removed-while-a-shard-is-away',
    { orders: ['move', 'user'], faults: ['cut', 'down'] },
    'acl deluser',
    'answer lost',
  ],
];

test.for(SCENARIOS)('%s', async ([, plan, ...situations]) => {
  const missing = new Set(situations);
  for (let seed = 1; missing.size > 0 && seed <= SEEDS_MAX; seed++) {
    const { failure, counts } = await simulate(seed, { ...PLAIN, ...plan });
    expect(failure, `seed ${seed}`).toBeNull();
    for (const situation of counts.keys()) missing.delete(situation);
  }
  expect([...missing]).toEqual([]);
});

test('a seed repeats its run exactly', async () => {
  const run = async (): Promise<unknown> => {
    const trace: string[] = [];
    return [await simulate(7, {}, (line) => trace.push(line)), trace];
  };
  expect(await run()).toEqual(await run());
});
