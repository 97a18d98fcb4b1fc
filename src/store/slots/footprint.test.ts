import { expect, test } from 'vitest';
import type { Call } from '../command.ts';
import { slotCommandOf } from '../commands/cluster-keys.ts';
import { loggedCommand } from '../encoding/logged.ts';
import { Footprint, footprintOf, KeyList, NO_SLOT, SEVERAL_SLOTS } from './footprint.ts';
import { keySlot } from './slot.ts';

const [A, B] = [keySlot('a'), keySlot('b')];
const [footprint, list] = [new Footprint(), new KeyList()];

function callOf(line: string): Call {
  const args = line.split(' ');
  return { command: loggedCommand(args, true) ?? slotCommandOf(args)!, args };
}

test.each([
  ['MSET a b {a}2 b', A, [A], 'a'],
  ['SORT a BY {b}*', SEVERAL_SLOTS, [A, B], 'a'],
  ['SORT a GET *{a}', SEVERAL_SLOTS, [A, SEVERAL_SLOTS], 'a'],
  ['kvorum.if a value = b', A, [A], 'a'],
  ['kvorum.versions b a', SEVERAL_SLOTS, [B, A], 'b'],
  ['CLUSTERSCAN 0', NO_SLOT, [], '0'],
  ['DBSIZE', NO_SLOT, [], undefined],
])('finds the slots of %s', (line, slot, slots, redirectKey) => {
  expect(footprintOf(callOf(line), footprint).slot).toBe(slot);
  expect(footprintOf(callOf(line), list)).toMatchObject({ slots, redirectKey });
});

test('the watched keys of a transaction follow those of its calls', () => {
  const request = { kind: 'transaction', calls: [callOf('GET a')], watches: [{ key: 'b' }] } as const;
  expect(footprintOf(request, footprint)).toMatchObject({ slot: SEVERAL_SLOTS, first: 'a', other: 'b' });
  expect(footprintOf(request, list).keys).toEqual(['a', 'b']);
});
