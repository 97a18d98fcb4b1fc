import { expect, test } from 'vitest';
import { ALIVE_MAX } from '../../memory/data-limit.ts';
import { memberOf, newConfiguration } from '../../raft/testing/configurations.ts';
import { asNodeId } from '../../raft/types.ts';
import { MemberMemory, type MemberMemoryOptions } from './member-memory.ts';

/** The capacity with `--memory 384mb`. */
const USUAL = Math.floor(240 * 2 ** 20 * ALIVE_MAX);
const LEARNER = asNodeId('n2');

/** A leader with `bytes` of data, and a learner with this capacity. */
function leaderWith(bytes: number, heapBytes: number, hasLoadedData: boolean, agreedCapacity = USUAL) {
  return new MemberMemory({
    self: 'n1',
    heap: { bytes: USUAL, limitAt: (capacity: number) => capacity },
    notes: { agreedCapacity },
    store: { bytes },
    members: { all: [{ id: 'n1' }, { id: LEARNER }], factsOf: () => ({ heapBytes }) },
    configuration: () => newConfiguration([memberOf('n1', 'n1')]),
    decides: () => true,
    hasLoadedData: () => hasLoadedData,
  } as unknown as MemberMemoryOptions);
}

test.each([
  ['is smaller, and still loads the data', USUAL / 2, false, USUAL, [LEARNER]],
  ['is as small as another voter, and still loads the data', USUAL / 2, false, USUAL / 2, [LEARNER]],
  ['is smaller, and has loaded the data', USUAL / 2, true, USUAL, []],
  ['is as large as the leader', USUAL, false, USUAL, []],
])('who is not promoted if a learner %s', (_, capacity, hasLoadedData, agreed, expected) => {
  expect(leaderWith(1000, capacity, hasLoadedData, agreed).undersized()).toEqual(expected);
});

test('a full cluster asks a smaller node for no more memory than its voters have', () => {
  expect(leaderWith(USUAL, USUAL / 2, true).shortage(LEARNER)).toContain('--memory 384mb');
});

test.each([
  ['less memory than agreed', USUAL / 2, true],
  ['the agreed memory', USUAL, false],
  ['more memory than agreed', 2 * USUAL, false],
])('whether the limit of a node with %s is too small to evict for', (_, capacity, expected) => {
  const memory = new MemberMemory({
    self: 'n1',
    heap: { bytes: capacity },
    notes: { agreedCapacity: USUAL },
  } as unknown as MemberMemoryOptions);
  expect(memory.isLimitUndersized).toBe(expected);
});
