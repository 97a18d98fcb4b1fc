import { pino } from 'pino';
import { expect, test } from 'vitest';
import { openNode } from '../../raft/node.ts';
import { asIndex, asNodeId, asTerm, EntryType } from '../../raft/types.ts';
import { encodeSkip } from '../../store/encoding/batch.ts';
import { Rescue } from './rescue.ts';

const TERM = asTerm(1);
const [TARGET, RECORD] = [5, 9];

/** Starts a node whose log ends with a skip record. */
function start({ members = 3, snapshot = 1, commit = RECORD }): Rescue {
  const voters = ['a', 'b', 'c']
    .slice(0, members)
    .map((id) => ({ id: asNodeId(id), url: '', incarnation: '' }));
  const configuration = { voters, outgoing: [], learners: [], removed: [] };
  const [first, index, last] = [asIndex(1), asIndex(snapshot), asIndex(RECORD)];
  const node = openNode(
    { id: asNodeId('a'), heartbeatMs: 100, electionMs: 1000, seed: 1 },
    {
      hardState: { term: TERM, vote: null, recovering: false },
      snapshot: { index, term: TERM, configuration, configurationIndex: first, bytes: 1, checksum: 1 },
      firstIndex: first,
      lastIndex: last,
      compacted: { index: asIndex(0), term: asTerm(0) },
      termRuns: [{ term: TERM, first }],
      configurations: [{ index: first, configuration }],
      commit: asIndex(commit),
    },
    0,
  );
  const payload = encodeSkip({ entry: TARGET, position: 1 }, 0);
  return new Rescue(node, pino({ enabled: false }), {
    file: { read: () => '', write: () => {}, close: () => {}, remove: () => {} },
    runtime: '',
    skipRecords: [{ index: last, term: TERM, type: EntryType.batch, payload }],
  });
}

test('a replay skips only the request that a committed skip record names', () => {
  const rescue = start({});
  const filter = rescue.filterFor(TARGET)!;
  const runs = [0, 1, 2].map((at) => filter(at, { kind: 'command', once: null, args: ['INCR', 'a'] }, 0));
  expect([rescue.applyLimit, runs]).toEqual([Infinity, [true, false, true]]);
});

test('a replay stops before the request until its skip record is committed', () => {
  expect(start({ commit: RECORD - 1 })).toMatchObject({ applyLimit: TARGET - 1, stuck: null });
});

test('a node whose snapshot includes a skipped request stops before the skip record, unless it is the only member', () => {
  expect(start({ snapshot: TARGET })).toMatchObject({
    applyLimit: RECORD - 1,
    stuck: { reason: 'diverged' },
  });
  expect(start({ snapshot: TARGET, members: 1 })).toMatchObject({ applyLimit: Infinity, stuck: null });
});
