/**
 * `npm run bench -- tables`: the CPU time of an operation on a full table, against an empty one. Each table
 * is filled to its default limit and turned over, and then one key is toggled. Everything runs in this
 * process, without the sockets and the log that would hide a difference. Fails if a ratio exceeds 5.
 *
 * Options: --match <regular expression for the names of tables>.
 */
import { parseArgs } from 'node:util';
import { type Subject, SUBJECTS, type Table } from './subjects.ts';

const RATIO_MAX = 5;
/** Operations between two readings of the clock. Fewer than the smallest table holds. */
const BATCH = 400;
const OPERATIONS_MIN = 40_000;
/** Ends the measurement of a slow table early. */
const MICROSECONDS_MAX = 5_000_000;
/** The key that is toggled. The others are numbered from 1. */
const HOT = 0;

/** Returns the µs of CPU time per operation. `prepare` runs before each batch, and is not measured. */
function cost(count: number, prepare: () => () => void): number {
  let [done, microseconds] = [0, 0];
  for (; done < count && microseconds < MICROSECONDS_MAX; done += BATCH) {
    const operation = prepare();
    const before = process.cpuUsage();
    for (let left = BATCH; left > 0; left--) operation();
    const { user, system } = process.cpuUsage(before);
    microseconds += user + system;
  }
  return microseconds / done;
}

/** Adds `size` keys, and returns an operation that adds another in place of the oldest. */
function turnover(table: Table, size: number): () => void {
  let last = 0;
  while (last < size) table.add(++last);
  return () => {
    table.add(++last);
    if ('remove' in table) table.remove(last - size);
  };
}

function toggle(table: Table): () => void {
  return () => {
    if ('toggle' in table) return table.toggle(HOT);
    table.add(HOT);
    table.remove(HOT);
  };
}

function measure({ size, open }: Subject): { empty: number; full: number }[] {
  const whenEmpty = (operationOn: (table: Table) => () => void): number =>
    // The first round includes the compiler's work.
    Math.min(...[1, 2, 3].map(() => cost(OPERATIONS_MIN / 4, () => operationOn(open()))));
  const [turningEmpty, togglingEmpty] = [whenEmpty((table) => turnover(table, 0)), whenEmpty(toggle)];
  const table = open();
  const turn = turnover(table, size);
  return [
    { empty: turningEmpty, full: cost(Math.max(size, OPERATIONS_MIN), () => turn) },
    { empty: togglingEmpty, full: cost(OPERATIONS_MIN, () => toggle(table)) },
  ];
}

const { values } = parseArgs({ options: { match: { type: 'string', default: '' } } });
console.log('| table | entries | new key: µs when empty | full | ratio | same key: empty | full | ratio |');
console.log(`|---|${'--:|'.repeat(7)}`);
for (const subject of SUBJECTS.filter(({ name }) => new RegExp(values.match).test(name))) {
  const costs = measure(subject);
  const cells = costs.flatMap(({ empty, full }) =>
    [empty, full, full / empty].map((each) => each.toFixed(1)),
  );
  console.log(`| ${[subject.name, subject.size.toLocaleString('en-US'), ...cells].join(' | ')} |`);
  if (costs.some(({ empty, full }) => full > RATIO_MAX * empty)) process.exitCode = 1;
}
if (process.exitCode === 1)
  console.error(`a full table takes over ${RATIO_MAX} times the CPU of an empty one`);
