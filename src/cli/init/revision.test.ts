import { expect, test } from 'vitest';
import { basesOf, compareCopy, type Hashes, NO_REVISION, type Revision } from './revision.ts';

const [SETTINGS, PASSWORD, VARIABLES, CA_KEY] = [
  'operator/kvorum.conf',
  'operator/password',
  'operator/kvorum.env',
  'operator/ca.key',
] as const;
const after = (revision: Revision, edits: Hashes): Revision =>
  compareCopy(revision, { ...revision.hashes, ...edits }, basesOf(revision)).next;
const FIRST = after(NO_REVISION, { [SETTINGS]: 'a', [PASSWORD]: 'a', [CA_KEY]: 'a', 'n1/node.crt': 'a' });

test.each<[Hashes, Hashes, string[]]>([
  [{}, { [SETTINGS]: 'b', [PASSWORD]: 'b' }, []],
  [{ [SETTINGS]: 'b' }, {}, [SETTINGS]],
  [{ [SETTINGS]: 'b' }, { [SETTINGS]: 'c' }, [SETTINGS]],
  [{ [SETTINGS]: 'b' }, { [SETTINGS]: 'b', [PASSWORD]: 'b' }, []],
  [{ 'n1/node.crt': 'b', [VARIABLES]: 'added' }, {}, ['n1/node.crt', VARIABLES]],
  [{ [PASSWORD]: undefined }, {}, [PASSWORD]],
  [{ [CA_KEY]: 'b' }, {}, [CA_KEY]],
])(
  'after a colleague has applied %j, an older copy with the edits %j is outdated in %j',
  (theirs, own, outdated) => {
    expect(compareCopy(after(FIRST, theirs), { ...FIRST.hashes, ...own }, basesOf(FIRST)).outdated).toEqual(
      outdated,
    );
  },
);

test('a copy with the latest settings is still outdated in its secrets', () => {
  const latest = after(FIRST, { [SETTINGS]: 'b', [PASSWORD]: 'b' });
  const bases = { ...basesOf(FIRST), settings: basesOf(latest).settings };
  expect(compareCopy(latest, { ...FIRST.hashes, [SETTINGS]: 'c' }, bases).outdated).toEqual([PASSWORD]);
});

test('a copy may undo its own change, and is outdated if a colleague has undone it', () => {
  const own = after(FIRST, { [SETTINGS]: 'b' });
  expect(compareCopy(own, FIRST.hashes, basesOf(own)).outdated).toEqual([]);
  expect(compareCopy(after(own, FIRST.hashes), own.hashes, basesOf(own)).outdated).toEqual([SETTINGS]);
});

test('a copy without changes, even without the key of the CA, makes no new revision', () => {
  const { [CA_KEY]: _, ...hashes } = FIRST.hashes;
  expect(compareCopy(FIRST, hashes, { settings: 0, secrets: 0 })).toEqual({ outdated: [], next: FIRST });
});

test('the numbers continue on new machines, and a new secret changes nothing in Git', () => {
  expect(compareCopy(NO_REVISION, FIRST.hashes, { settings: 3, secrets: 7 }).next.number).toBe(8);
  expect(basesOf(after(FIRST, { [PASSWORD]: 'b' }))).toEqual({ settings: 1, secrets: 2 });
});
