/**
 * Runs the parser fuzzers of `test/support/fuzz`. `KVORUM_FUZZ_RUNS` sets the number of inputs for each
 * parser, and
 * `KVORUM_SEED` the seed.
 */
import { expect, test } from 'vitest';
import { KIND } from '../../../src/store/rdb/kinds.ts';
import { validDumps } from '../../support/fuzz/dumps.ts';
import { FUZZERS } from '../../support/fuzz/fuzzers.ts';
import { FuzzedStore, KEY } from '../../support/fuzz/store.ts';
import { numberOption } from '../../support/number-option.ts';
import { Random } from '../../sim/random.ts';
import { SEED } from '../../support/seed.ts';

const RUNS = numberOption('KVORUM_FUZZ_RUNS', process.env['KVORUM_FUZZ_RUNS'] ?? '200');

test('the samples of the RESTORE fuzzer include a valid dump of every kind', async () => {
  const store = new FuzzedStore();
  const valid = (await validDumps()).filter((dump) => store.accepts('RESTORE', KEY, '0', dump, 'REPLACE'));
  const kinds = new Set(valid.map((dump) => dump.charCodeAt(0)));
  expect(Object.entries(KIND).filter(([, kind]) => !kinds.has(kind))).toEqual([]);
});

test.each(Object.entries(FUZZERS))(
  '%s: mutated input is rejected with an error, or accepted and usable',
  (name, fuzzer) => {
    const random = Random.of(SEED, name);
    const store = new FuzzedStore();
    const outcomes = new Set<boolean>();
    // Some parsers accept only one input in fifty.
    for (let run = 1; run <= RUNS || (outcomes.size < 2 && run <= RUNS + 5000); run++) {
      try {
        outcomes.add(fuzzer(random, store));
      } catch (cause) {
        throw new Error(`seed ${SEED}, input ${run}; last commands:\n${store.lastCommands()}`, { cause });
      }
    }
    expect(outcomes).toEqual(new Set([true, false]));
  },
  60_000 + 100 * RUNS,
);
