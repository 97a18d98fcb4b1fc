/** Includes the removal history of the databases in snapshots and digests. */
import type { RemovalHistory } from '../keyspace/removal-history.ts';
import { digestTermsOf, type StateKind, type StateRecord } from './kind.ts';

const RECORD_TYPE = 26;

export function recentRemovals(history: RemovalHistory): StateKind {
  return {
    recordTypes: [RECORD_TYPE],
    recordCount: 0,
    records: () => recordsOf(history.encode()),
    restore: (reader) => history.decode(reader),
    digest: () => digestTermsOf(recordsOf(history.encode())),
  };
}

function* recordsOf(bodies: Iterable<string>): Generator<StateRecord, void> {
  for (const body of bodies) yield { type: RECORD_TYPE, body };
}
