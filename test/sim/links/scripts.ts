/**
 * What the simulated clients send. No client's replies depend on when another's requests run, so they must be
 * the same with any faults.
 */
import { encode, lines } from '../../support/resp-client.ts';
import type { Random } from '../random.ts';

const STEPS = 25;
const JOBS = 8;
/** Exceeds the first credit of an attempt. */
const LONG_VALUE = 'v'.repeat(150_000);

export const SUBSCRIBER: string = textOf(['SUBSCRIBE news', 'PSUBSCRIBE n*']);

function textOf(requests: readonly string[]): string {
  return lines(...requests)
    .map(encode)
    .join('');
}

/** Call when the subscriber has its replies. */
export function scriptsOf(random: Random): string[] {
  const jobs = Array.from({ length: JOBS }, (_, at) => at);
  const producer = [
    'CLIENT REPLY OFF',
    ...jobs.flatMap((job) => [`RPUSH jobs ${job}`, `PUBLISH news ${job}`]),
  ];
  const worker = jobs.flatMap(() => [
    random.pick(['BLPOP jobs 0', 'BLMOVE jobs done LEFT LEFT 0']),
    'LLEN done',
  ]);
  return [[...producer, 'CLIENT REPLY ON'], worker, mixedScript(random, 1), mixedScript(random, 3)].map(
    textOf,
  );
}

/** Uses this database and the next. */
function mixedScript(random: Random, database: number): string[] {
  const key = (): string => random.pick(['a', 'b', 'c']);
  const command = (): string =>
    random.pick([
      `INCR ${key()}`,
      `INCR ${key()}`,
      `GET ${key()}`,
      `MGET a b c`,
      `DEL ${key()}`,
      `RPUSH list ${random.below(100)}`,
      'LPOP list',
      'LRANGE list 0 -1',
      'PING',
      'NO-SUCH-COMMAND',
    ]);
  const commands = (): string[] => Array.from({ length: 1 + random.below(4) }, command);
  const readsAndWrites = (): string[] => ['a', 'b', 'c'].flatMap((name) => [`GET ${name}`, `INCR ${name}`]);
  const steps: (() => string[])[] = [
    commands,
    commands,
    commands,
    () => ['MULTI', ...commands(), random.pick(['EXEC', 'EXEC', 'DISCARD'])],
    () => [`WATCH ${key()}`, command(), 'MULTI', `INCR ${key()}`, 'EXEC'],
    readsAndWrites,
    readsAndWrites,
    () => ['GET a', 'MULTI', 'INCR a', 'CLIENT GETNAME', 'EXEC'],
    () => ['DBSIZE', `SET new${random.below(1000)} 1`],
    () => [`SELECT ${database + random.below(2)}`],
    () => [`CLIENT SETNAME name${random.below(100)}`, command(), 'CLIENT GETNAME'],
    () => ['CLIENT REPLY SKIP', `INCR ${key()}`],
    () => (random.chance(0.2) ? [`RPUSH long ${LONG_VALUE}`, 'LPOP long'] : []),
  ];
  return [`SELECT ${database}`, ...Array.from({ length: STEPS }, () => random.pick(steps)()).flat()];
}
