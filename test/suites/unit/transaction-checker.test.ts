import { expect, test } from 'vitest';
import { Random } from '../../sim/random.ts';
import {
  type Anomaly,
  findAnomaly,
  type Lists,
  type Step,
  type Transaction,
} from '../../soak/transactions/checker.ts';

const OUTCOMES = { ok: 'committed', no: 'aborted', '?': 'unknown' } as const;

/**
 * Parses `invoked-returned[@connection] outcome steps…`. Elements are single letters: `x+a` appends, `x=ab`
 * reads, and `x#2` reads the length.
 */
function parse(line: string, index: number): Transaction {
  const [time = '', outcome, ...words] = line.split(' ');
  const [invoked = 0, returned = 0, connection = -index] = time.split(/[-@]/).map(Number);
  const steps = words.map((word): Step => {
    const [key, value] = [word[0]!, word.slice(2)];
    if (word[1] === '+') return { type: 'append', key, element: value };
    if (word[1] === '#') return { type: 'length', key, length: Number(value) };
    return { type: 'read', key, elements: value.split('') };
  });
  return { connection, invoked, returned, outcome: OUTCOMES[outcome as keyof typeof OUTCOMES], steps };
}

function check(final: string, lines: readonly string[]): Anomaly | null {
  const lists = final.split(' ').map((word) => [word[0]!, word.slice(2).split('')] as const);
  return findAnomaly(lines.map(parse), new Map(lists));
}

test.for<[string, string, ...string[]]>([
  ['serial transactions', 'x=ac y=b', '1-2 ok x+a y+b', '3-4 ok x=a x+c x#2 y=b', '5-6 ok x=ac'],
  ['concurrent transactions in either order', 'x=ba y=dc', '1-4 ok x+a y+c', '2-3 ok x+b y+d'],
  ['a reply and a request at the same time', 'x=a', '1-2 ok x+a', '2-3 ok x='],
  ['an unknown outcome without effect', 'x= y=', '1-2 ? x+a y+b', '3-4 ok x= y='],
  ['an unknown outcome that takes effect late', 'x=a y=b', '1-2@1 ? x+a y+b', '3-4@1 ok x=', '5-6 ok y=b'],
  ['an aborted transaction without effect', 'x=b', '1-2 no x+a', '3-4 ok x+b'],
])('accepts %s', ([, final, ...lines]) => {
  expect(check(final, lines)).toBeNull();
});

test.for<[string, Anomaly['kind'], string, ...string[]]>([
  ['a write that ran twice', 'duplicated append', 'x=aa', '1-2 ok x+a'],
  ['an element that was never sent', 'unknown element', 'x=a'],
  ['an element in the wrong list', 'unknown element', 'y=a', '1-2 ? x+a'],
  ['a rejected write that ran', 'aborted append', 'x=a', '1-2 no x+a'],
  ['a lost write', 'lost append', 'x=', '1-2 ok x+a'],
  ['half of an acknowledged transaction', 'partial transaction', 'x=a', '1-2 ok x+a y+b'],
  ['half of a transaction with an unknown outcome', 'partial transaction', 'x=a', '1-2 ? x+a y+b'],
  ['a read of a write that was rolled back', 'aborted read', 'x=', '1-4 no x+a', '2-3 ok x=a'],
  ['a read in another order', 'incompatible read', 'x=ab', '1-9 ok x+a', '1-9 ok x+b', '1-9 ok x=ba'],
  ['a length that the list never had', 'incompatible read', 'x=a', '1-2 ok x+a x#2'],
  ['a lost update', 'not isolated', 'x=ab', '1-9 ok x= x+a', '1-9 ok x= x+b'],
  ['a non-repeatable read', 'not isolated', 'x=a', '1-9 ok x= x=a', '1-9 ok x+a'],
  ['a read that misses its own write', 'not isolated', 'x=a', '1-2 ok x+a x='],
  ['a read of its own later write', 'not isolated', 'x=a', '1-2 ok x=a x+a'],
  ['writes in two orders', 'cycle', 'x=ac y=db', '1-9 ok x+a y+b', '1-9 ok x+c y+d'],
  ['an intermediate read', 'cycle', 'x=ab', '1-9 ok x+a x+b', '1-9 ok x=a'],
  ['circular information flow', 'cycle', 'x=a y=b', '1-9 ok x+a y=b', '1-9 ok y+b x=a'],
  ['read skew', 'cycle', 'x=a y=b', '1-9 ? x+a y+b', '1-9 ok x=a y#0'],
  ['write skew', 'cycle', 'x=a y=b', '1-9 ok y= x+a', '1-9 ok x= y+b'],
  ['a long fork', 'cycle', 'x=a y=b', '1-9 ok x+a', '1-9 ok y+b', '1-9 ok x=a y=', '1-9 ok x= y=b'],
  ['a stale read', 'cycle', 'x=a y=b', '1-2 ok x+a', '1-3 ok y+b', '4-5 ok x='],
  ['a read before the write was sent', 'cycle', 'x=a', '1-2 ok x=a', '3-4 ? x+a'],
  ['a reordered pipeline', 'cycle', 'x=a y=b', '1-9@1 ok x+a', '1-9@1 ok y+b', '1-9 ok x= y=b'],
])('rejects %s', ([, kind, final, ...lines]) => {
  expect(check(final, lines)?.kind).toBe(kind);
});

test('names the transactions of a cycle and their dependencies', () => {
  const { evidence } = check('x=a y=b', ['1-2 ok x+a', '1-3 ok y+b', '4-5 ok x='])!;
  expect(evidence.split('\n').sort()).toEqual([
    '(append x "a": committed, connection 0, 1.0 to 2.0) precedes the next (real time)',
    '(read x []: committed, connection -2, 4.0 to 5.0) precedes the next (read-write on x)',
  ]);
});

/** Runs random transactions one after the other, and reports overlapping times for them. */
function serialRun(random: Random, count: number): { history: Transaction[]; final: Lists } {
  const final = new Map<string, string[]>();
  const history = Array.from({ length: count }, (_, at): Transaction => {
    const steps = [0, 1, 2].map((step): Step => {
      const key = `k${(at >> 5) + random.below(3)}`;
      const list = final.get(key) ?? [];
      final.set(key, list);
      if (random.chance(0.5)) return { type: 'length', key, length: list.length };
      list.push(`${at}.${step}`);
      return { type: 'append', key, element: list.at(-1)! };
    });
    const [invoked, returned] = [at - random.below(5), at + random.below(5)];
    return { connection: at % 7, invoked, returned, outcome: 'committed', steps };
  });
  return { history, final };
}

test('accepts a long serial history, and finds one stale read in it', () => {
  const { history, final } = serialRun(new Random(1), 10_000);
  expect(findAnomaly(history, final)).toBeNull();
  const steps: Step[] = [{ type: 'length', key: 'k100', length: 0 }];
  history.push({ connection: 7, invoked: 9000, returned: 9001, outcome: 'committed', steps });
  expect(findAnomaly(history, final)?.kind).toBe('cycle');
});
