/** The background between a WATCH and its EXEC. */
import { fnv1a } from '../../src/store/base/fnv.ts';
import { bucketOf } from '../../src/store/keyspace/entry-table.ts';
import type { Source } from './group.ts';

/** Returns another key of the same bucket and slot. Only its removal could be confused with the key's. */
function neighbourOf(key: string): string {
  const bucket = bucketOf(fnv1a(key));
  for (let at = 0; ; at++) if (bucketOf(fnv1a(`{${key}}${at}`)) === bucket) return `{${key}}${at}`;
}

/** Creates a key and removes it again. That is usually an unrelated key, and sometimes the watched one. */
export function whileWatched(source: Source, watched: string): string[][] {
  const key = source.chance(0.2) ? watched : neighbourOf(watched);
  const removal = source.pick([
    [['DEL', key]],
    [['PEXPIREAT', key, '1']],
    // The key expires while the pop waits.
    [
      ['PEXPIRE', key, '1'],
      ['BLPOP', `{${watched}}empty`, '0.005'],
      ['DEL', key],
    ],
  ]);
  return [['SET', key, 'background'], ...removal];
}
