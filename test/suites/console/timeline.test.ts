/** How the events of several nodes become the rows of the timeline. */
import { expect, test } from 'vitest';
import { rowsOf } from '../../../src/console/activity/timeline-rows.ts';

const event = (node: string, at: number, message: string, details: string) =>
  ({ node, at, kind: 'election', level: 'info', message, details }) as const;
const found = (node: string, at: number, leader: string, term: number) =>
  event(node, at, `${leader} leads in term ${term}`, `role=follower leader=${leader} term=${term}`);
const lost = (node: string, at: number, term: number, why: string) =>
  event(node, at, `no leader: ${why}`, `role=follower term=${term}`);
const textOf = (...events: ReturnType<typeof event>[]) =>
  rowsOf(events).map(({ nodes, message, details }) => [nodes.join(), message, details]);

test('an election takes one row with its cause, whatever the clocks of the nodes say', () => {
  expect(
    textOf(
      found('n2', 0, 'n1', 1),
      lost('n2', 5000, 1, 'no message from n1 for 1003 ms'),
      found('n2', 5250, 'n2', 3),
      found('n3', 90_000, 'n1', 1),
      lost('n3', 95_000, 2, 'no message from n1 for 1100 ms'),
      found('n3', 95_250, 'n2', 3),
      found('n1', 200_000, 'n2', 3),
    ),
  ).toEqual([
    ['n2,n3,n1', 'n2 leads in term 3', 'no message from n1 for 1003 ms · 250 ms without a leader'],
    ['n2,n3', 'n1 leads in term 1', ''],
  ]);
});

test('a node that finds its leader again, and a loss that no election has followed, get rows of their own', () => {
  expect(
    textOf(
      found('n2', 0, 'n1', 1),
      lost('n2', 1000, 1, 'this process was paused for 900 ms'),
      found('n2', 1020, 'n1', 1),
      lost('n2', 5000, 1, 'the process of n1 is gone'),
      found('n3', 0, 'n1', 1),
      lost('n3', 5000, 1, 'the process of n1 is gone'),
    ),
  ).toEqual([
    ['n2,n3', 'No leader', 'the process of n1 is gone'],
    ['n2', 'n2 follows n1 again in term 1', 'n2 was paused for 900 ms · 20 ms without a leader'],
    ['n2,n3', 'n1 leads in term 1', ''],
  ]);
});
