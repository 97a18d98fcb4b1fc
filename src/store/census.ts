/** Store statistics that only INFO shows. */
import type { ReplicatedState } from './replicated-state.ts';
import { cachedScriptCount } from './scripts/cache.ts';
import { functionIndex } from './scripts/function-index.ts';
import { idleInterpreterBytes } from './scripts/interpreter.ts';

export interface Census {
  readonly scripts: number;
  readonly evictedScripts: number;
  readonly libraries: number;
  readonly functions: number;
  /** The lengths of the source code. */
  readonly scriptBytes: number;
  readonly libraryBytes: number;
  readonly interpreterBytes: number;
  /** Fields of hashes that have expired since the statistics were reset. */
  readonly expiredFields: number;
  /** By database: the number of hashes with a field that has a TTL. */
  readonly withExpiringFields: ReadonlyMap<number, number>;
}

export function censusOf(state: ReplicatedState): Census {
  const { databases, meta, evalScripts } = state;
  const { libraries, functions, bytes } = functionIndex(meta);
  return {
    scripts: cachedScriptCount(state),
    evictedScripts: evalScripts.evicted,
    libraries: libraries.size,
    functions: functions.size,
    scriptBytes: meta.bytes('scripts') + evalScripts.sourceBytes,
    libraryBytes: bytes,
    interpreterBytes: idleInterpreterBytes(),
    expiredFields: databases.usage.expiredParts,
    withExpiringFields: new Map(databases.all.map((each) => [each.database, each.withExpiringParts])),
  };
}
