import { describe, expect, test } from 'vitest';
import { decide, type Rule, STATE_RULES, type StateFacts, TAIL_RULES, type TailFacts } from './recovery.ts';

const TAIL_KEYS: Record<keyof TailFacts, true> = {
  headerValid: true,
  follows: true,
  corrupted: true,
  sealed: true,
  successorMissing: true,
  inconsistent: true,
  laterBatchProves: true,
  markerProves: true,
  ringReadable: true,
  restorable: true,
};
const STATE_KEYS: Record<keyof StateFacts, true> = {
  termBehind: true,
  snapshotCorrupt: true,
  covered: true,
  agrees: true,
  contradicts: true,
};

/** Returns every combination of true and false. */
function everyCombination<Facts>(names: Record<keyof Facts, true>): Facts[] {
  const keys = Object.keys(names);
  return Array.from({ length: 2 ** keys.length }, (_, bits) => {
    const facts = keys.map((key, at) => [key, (bits & (1 << at)) !== 0] as const);
    return Object.fromEntries(facts) as Facts;
  });
}

const tail = (facts: TailFacts) => decide(TAIL_RULES, facts);
const state = (facts: StateFacts) => decide(STATE_RULES, facts);

describe('the end of the log', () => {
  const all = everyCombination<TailFacts>(TAIL_KEYS);
  /** Whether the facts are ones that no crash can cause, whatever happened to the last batch. */
  const impossible = (facts: TailFacts): boolean =>
    !facts.headerValid || !facts.follows || facts.inconsistent || facts.successorMissing;
  /** Something after the corruption is valid. */
  const inTheMiddle = (facts: TailFacts): boolean => facts.sealed || facts.laterBatchProves;

  test('is truncated only if it is corrupt, in the newest segment, and not known to have been durable', () => {
    for (const facts of all) {
      const torn =
        !impossible(facts) &&
        facts.corrupted &&
        !inTheMiddle(facts) &&
        !facts.markerProves &&
        facts.ringReadable;
      expect(tail(facts).verdict === 'truncate', JSON.stringify(facts)).toBe(torn);
    }
  });

  test('starts recovery only if the corrupt batch was durable and is the last, and another voter is known', () => {
    for (const facts of all) {
      const lost =
        !impossible(facts) &&
        facts.corrupted &&
        !inTheMiddle(facts) &&
        facts.markerProves &&
        facts.restorable;
      expect(tail(facts).verdict === 'recover', JSON.stringify(facts)).toBe(lost);
    }
  });

  test('is accepted only if nothing is corrupt or inconsistent', () => {
    for (const facts of all) {
      expect(tail(facts).verdict === 'ok', JSON.stringify(facts)).toBe(
        !impossible(facts) && !facts.corrupted,
      );
    }
  });

  test('is rejected in all other cases', () => {
    const refused = all.filter((facts) => tail(facts).verdict === 'refuse');
    for (const facts of refused) {
      const reason = impossible(facts) || inTheMiddle(facts) || facts.markerProves || !facts.ringReadable;
      expect(reason, JSON.stringify(facts)).toBe(true);
    }
    expect(refused.length).toBeGreaterThan(0);
  });
});

describe('term, log and snapshots', () => {
  const all = everyCombination<StateFacts>(STATE_KEYS);

  test('startup requires an up-to-date term, no gap between the snapshot and the log, and no conflict between them', () => {
    for (const facts of all) {
      const possible = !facts.termBehind && facts.covered && (facts.agrees || !facts.contradicts);
      expect(state(facts).verdict !== 'refuse', JSON.stringify(facts)).toBe(possible);
      expect(state(facts).verdict === 'install', JSON.stringify(facts)).toBe(possible && !facts.agrees);
    }
  });

  test('a corrupt snapshot file does not change the verdict', () => {
    for (const facts of all) {
      const intact = state({ ...facts, snapshotCorrupt: false });
      expect(state(facts).verdict, JSON.stringify(facts)).toBe(intact.verdict);
    }
  });
});

test.each<[string, readonly Pick<Rule<never, never>, 'label' | 'because'>[], string[]]>([
  ['tail', TAIL_RULES, everyCombination<TailFacts>(TAIL_KEYS).map((facts) => tail(facts).label)],
  ['state', STATE_RULES, everyCombination<StateFacts>(STATE_KEYS).map((facts) => state(facts).label)],
])('every rule of the %s table is reachable and has a unique label and a reason', (_name, rules, used) => {
  expect([...new Set(used)].sort()).toEqual(rules.map(({ label }) => label).sort());
  for (const { because } of rules) expect(because).not.toBe('');
});
