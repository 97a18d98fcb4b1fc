import { expect, test } from 'vitest';
import { Transfer, type TransferState } from '../../store/shard/transfer.ts';
import { TransferHealth, transferRemedy } from './transfer.ts';

const NOW = 1_000_000;
const DATA = { keys: 1, bytes: 100 };

function transferWith(state: Partial<TransferState>): Transfer {
  const transfer = new Transfer(() => {});
  transfer.update({
    direction: 'import',
    peer: 'old:6379',
    identity: '',
    copier: 'c',
    batch: 1,
    reportedAt: NOW,
    behindMs: 0,
    positions: [],
    cutover: '',
    cutoverAt: 0,
    isFinished: false,
    ...state,
  });
  return transfer;
}

test.each<[Partial<TransferState>, string | null, string]>([
  [{}, null, 'the import from old:6379 is 0.0 s behind, and the cluster is read-only'],
  [{ behindMs: null }, null, '(1 so far)'],
  [{ cutover: 'x', cutoverAt: NOW - 5000 }, null, 'behind'],
  [{ positions: [['diverged', '']] }, null, 'behind'],
  [{ positions: [['diverged', 'emptied']], reportedAt: 0 }, 'diverged', '--follow --replace'],
  [{ reportedAt: NOW - 11_000 }, 'silent', '--follow again'],
  [{ behindMs: 61_000 }, 'behind', 'reaches Redis'],
  [{ cutover: 'x' }, 'cutover', '--undo'],
  [{ direction: 'export', isFinished: true }, 'moved', '--abandon'],
])('a transfer with %j has the problem %s', (state, problem, text) => {
  const status = new TransferHealth().status(transferWith(state), DATA, NOW)!;
  expect(status.problem).toBe(problem);
  expect(`${status.summary} ${transferRemedy(status)}`).toContain(text);
});

test('a full copy that reports has stalled if the data does not grow for minutes', () => {
  const health = new TransferHealth();
  const problems = [1, 2, 2, 3].map((bytes, at) => {
    const transfer = transferWith({ behindMs: null, reportedAt: at * NOW });
    return health.status(transfer, { keys: 1, bytes }, at * NOW)?.problem;
  });
  expect(problems).toEqual([null, null, 'stalled', null]);
});

test.each<[Partial<TransferState>, string]>([
  [{ behindMs: null }, 'copying'],
  [{}, 'following'],
  [{ positions: [['diverged', 'emptied']] }, 'following'],
  [{ cutover: 'x' }, 'cutover'],
  [{ cutover: 'x', behindMs: null }, 'cutover'],
  [{ direction: 'export', isFinished: true }, 'finished'],
])('a transfer with %j publishes the phase %s', (state, phase) => {
  expect(new TransferHealth().status(transferWith(state), DATA, NOW)?.phase).toBe(phase);
});
