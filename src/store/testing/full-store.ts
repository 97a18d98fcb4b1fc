/** Fills stores for the tests of deletions. */
import { invariant } from '../base/invariant.ts';
import { allowanceFor } from '../budget.ts';
import { FORMAT_MAX } from '../entry-format.ts';
import { Harness } from './harness.ts';

/** A script that runs commands `count` times. `#` is the counter, and `<n>` a text of n bytes. */
export function loop(count: number, lines: string): string[] {
  const argument = (word: string): string =>
    `'${word.replace('#', "'..i..'").replace(/<(\d+)>/, "'..text:sub(1, $1)..'")}'`;
  const calls = lines.split('; ').map((line) => `redis.call(${line.split(' ').map(argument).join()})`);
  const script = `local text = ('x'):rep(5000) for i = 1, ${count} do ${calls.join(' ')} end return 'done'`;
  return ['EVAL', script, '0'];
}

/** A store in which a request has the smallest budget. */
export function fullOf(count: number, lines: string, format: number = FORMAT_MAX): Harness {
  const harness = new Harness(format);
  invariant(harness.runLong(loop(count, lines)) === 'done', `cannot run ${lines}`);
  harness.allowance = allowanceFor(harness.store.bytes, 0, harness.store.bytes);
  return harness;
}
