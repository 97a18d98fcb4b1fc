/** How the events of several nodes become the rows of the timeline. */
import { expect, test } from 'vitest';
import { rowsOf } from '../../../src/console/activity/timeline-rows.ts';

const event = (node: string, at: number, message: string, details: string) =>
  ({ node, at, kind: 'election', level: 'info', message, details }) as const;
const found = (node: string, at: number, leader: string, term: number) =>
  event(node, at, `${leader} leads in term ${term}`, `role=follower leader=${leader} term=${term}`);
const lost = (node: string, at: number, term: number, why: string, unnoticedMs = 0) =>
  event(node, at, `no leader: ${why}`, `role=follower term=${term} unnoticedMs=${unnoticedMs}`);
const textOf = (...events: ReturnType<typeof event>[]) =>
  rowsOf(events).map(({ nodes, message, details }) => [nodes.join(), message, details]);

test('an election takes one row with its cause, whatever the clocks of the nodes say', () => {
  expect(
    textOf(
      found('n2', 0, 'n1', 1),
      lost('n2', 5000, 1, 'no message from n1 for 1003 ms', 1003),
      found('n2', 5250, 'n2', 3),
      found('n3', 90_000, 'n1', 1),
      lost('n3', 95_000, 2, 'no message from n1 for 1100 ms', 1100),
      found('n3', 95_250, 'n2', 3),
      found('n1', 200_000, 'n2', 3),
    ),
  ).toEqual([
    [
      'n2,n3,n1',
      'n2 leads in term 3',
      'no message from n1 for 1003 ms · without a leader for 1.25 s on n2, 1.35 s on n3',
    ],
    ['n2,n3', 'n1 leads in term 1', ''],
  ]);
});

test('a node that finds its leader again, and a loss that no election has followed, get rows of their own', () => {
  expect(
    textOf(
      found('n2', 0, 'n1', 1),
      lost('n2', 1000, 1, 'this process was paused for 900 ms', 900),
      found('n2', 1020, 'n1', 1),
      lost('n2', 5000, 1, 'the process of n1 is gone'),
      found('n3', 0, 'n1', 1),
      lost('n3', 5000, 1, 'the process of n1 is gone'),
    ),
  ).toEqual([
    ['n2,n3', 'No leader', 'the process of n1 is gone'],
    ['n2', 'n2 follows n1 again in term 1', 'n2 was paused for 900 ms · without a leader for 920 ms on n2'],
    ['n2,n3', 'n1 leads in term 1', ''],
  ]);
});

test('a long outage keeps the row of its start, also if the winner has noticed only its end', () => {
  const cause = 'no majority of the voters has responded to n2 for 1000 ms';
  expect(
    textOf(
      found('n2', 0, 'n2', 2),
      lost('n2', 13_000, 2, cause, 1000),
      found('n2', 59_020, 'n3', 3),
      found('n3', 0, 'n2', 2),
      lost('n3', 59_000, 2, cause),
      found('n3', 59_020, 'n3', 3),
    ),
  ).toEqual([
    ['n2,n3', 'n3 leads in term 3', `${cause} · without a leader for 47 s on n2, 20 ms on n3`],
    ['n2', 'No leader', cause],
    ['n2,n3', 'n2 leads in term 2', ''],
  ]);
});
