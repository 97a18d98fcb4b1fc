/** What a full copy would delete. */
import { counted } from '../../files/plurals.ts';
import type { DataSet } from './data-set.ts';

/** Describes the keys of the target, or its libraries that the source lacks. Null if there are none. */
export async function contentsAtRisk(target: DataSet, source: DataSet): Promise<string | null> {
  const size = await target.size();
  if (size > 0) return counted(size, 'key');
  const libraries = await target.libraries();
  const copied = libraries.length === 0 ? [] : await source.libraries();
  const { length } = libraries.filter((code) => !copied.includes(code));
  return length === 0 ? null : counted(length, 'function library', 'function libraries');
}
