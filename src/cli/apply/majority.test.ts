import { expect, test } from 'vitest';
import type { ClusterView } from '../../server/engine/status-view.ts';
import { keepsMajority, obstacleToStop, rankOf } from './majority.ts';
import type { SurveyedNode } from './survey.ts';

test.each([
  [{}, 'n2,n3,n1'],
  [{ url: 'https://old' }, 'n3,n2,n1'],
  [{ connected: false }, 'n3,n2,n1'],
])('three serving nodes, of which the leader sees n3 as %j, are installed in the order %s', (seen, order) => {
  const members = ['n1', 'n2', 'n3'].map((id) => ({
    id,
    url: `https://${id}`,
    self: id === 'n1',
    connected: true,
  }));
  const nodes = members.map(
    ({ id, url }) =>
      ({ name: id, url, installed: { isServing: true, identity: { nodeId: id } } }) as SurveyedNode,
  );
  Object.assign(members[2]!, seen);
  const view = { members } as unknown as ClusterView;
  expect(
    nodes
      .sort((one, other) => rankOf(one, view) - rankOf(other, view))
      .map(({ name }) => name)
      .join(),
  ).toBe(order);
});

test.each([
  [1, []],
  [2, []],
  [3, [2]],
  [4, [3]],
  [5, [3, 4]],
])('among %i voters, a node may stop if the number of ready others is in %j', (voters, enough) => {
  const counts = Array.from({ length: voters }, (_, at) => at);
  expect(counts.filter((readyOthers) => keepsMajority(voters, readyOthers))).toEqual(enough);
});

test.each([
  ['healthy', {}, true, null],
  ['disconnected', { connected: false }, true, 'the other voters are no majority (not ready: n3)'],
  ['behind', { match: 9 }, true, 'the other voters are no majority (not ready: n3)'],
  ['recovering', {}, false, 'the other voters are no majority (not ready: n3)'],
  ['a learner', { role: 'learner' }, true, 'the other voters are no majority'],
])('whether n1 may stop while n3 is %s', (_, ofThird, isReady, obstacle) => {
  const members = ['n1', 'n2', 'n3'].map((id) => ({ id, role: 'follower', connected: true, match: 10 }));
  Object.assign(members[2]!, ofThird);
  const node = { installed: { identity: { nodeId: 'n1' } } } as SurveyedNode;
  const ready = new Set(['n1', 'n2', isReady ? 'n3' : '']);
  const view = { members } as unknown as ClusterView;
  expect(obstacleToStop(node, view, ready, 10)).toBe(obstacle);
  expect(obstacleToStop(node, { ...view, changing: true }, ready, 10)).toContain('in progress');
});
