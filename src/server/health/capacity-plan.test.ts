import { expect, test } from 'vitest';
import { memberOf, newConfiguration } from '../../raft/testing/configurations.ts';
import { asNodeId } from '../../raft/types.ts';
import { planCapacity } from './capacity-plan.ts';

const UNKNOWN = Infinity;
/** `down` is an index of the capacities. The first voter makes the plan. */
const USUAL = { data: 100, agreed: 100, down: -1, decides: true };

test.each<[string, capacities: number[], Partial<typeof USUAL>, agreed: number, enforced: number]>([
  ['a new cluster', [200, 100, 50], { agreed: 0, data: 0 }, 50, 50],
  ['an upgraded full cluster', [200, 200, 100], { agreed: 0, data: 110 }, 100, 100],
  ['an unchanged voter above its limit', [200, 200, 100], { data: 130 }, 100, 100],
  ['an unchanged voter that has stopped', [200, 200, 100], { down: 2 }, 100, 100],
  ['a slightly smaller voter', [100, 100, 95], {}, 95, 95],
  ['a smaller voter', [100, 100, 94], {}, 100, 100],
  ['a smaller voter that holds the data', [100, 100, 70], { data: 70 }, 70, 70],
  ['a smaller voter that has stopped', [100, 100, 70], { data: 10, down: 2 }, 100, 100],
  ['a smaller leader', [70, 100, 100], {}, 100, 70],
  ['a smaller node that replays its log', [70, 100, 100], { data: 0, decides: false }, 100, 70],
  ['a smaller voter of two', [100, 70], {}, 100, 70],
  ['a smaller voter that the majority needs', [100, 100, 70], { down: 1 }, 100, 70],
  ['a smaller majority', [100, 80, 70], {}, 100, 80],
  ['two smaller voters of five', [100, 100, 100, 80, 70], {}, 100, 100],
  ['only smaller voters', [90, 70, 70], {}, 70, 70],
  ['smaller voters and an absent one', [70, 70, UNKNOWN], { down: 2, data: 130 }, 100, 70],
  ['only larger voters', [200, 200, 300], {}, 200, 200],
  ['a voter that may return', [200, 200, UNKNOWN], { down: 2, data: 130 }, 100, 100],
  ['a voter that is late after an upgrade', [200, 200, UNKNOWN], { down: 2, agreed: 0 }, 0, 200],
  ['a node that knows no members', [], {}, 100, UNKNOWN],
])('plans for %s', (_, capacities, given, agreed, enforced) => {
  const { data, down, ...facts } = { ...USUAL, ...given };
  const plan = planCapacity({
    ...facts,
    self: asNodeId('0'),
    configuration: newConfiguration(capacities.map((_, at) => memberOf(`${at}`, `${at}`))),
    capacityOf: (id) => capacities[Number(id)] ?? UNKNOWN,
    isConnected: (id) => Number(id) !== down,
    excessAt: (capacity) => data - capacity,
  });
  expect(plan).toEqual({ agreed, enforced });
});
