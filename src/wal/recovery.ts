/**
 * The rules for opening a directory after a crash or disk corruption. Two tables decide, first for the log
 * and then for the snapshots. Each is read from the top, and the first rule whose conditions hold applies.
 *
 * ## The end of the log
 *
 * A crash may leave the batch that was being written torn, in any pattern of sectors. That batch was never
 * reported as durable, so it may be truncated. A batch that *was* durable and is corrupt must never be
 * mistaken for a torn one. The log would lose acknowledged entries, and a majority of such nodes would lose
 * the write. So the question is always: **is there evidence that the corrupt batch was once durable?** There
 * are three kinds of evidence.
 *
 * - The batch lies in a segment that has a successor. A segment is synced before its successor exists.
 * - A valid later batch confirms it. Every batch carries the number of the newest batch that was durable when
 *   it was written. If every append is synced, that is n - 1 in batch n.
 * - A durability marker confirms it. The durability marker lies in the segment's header, far from the data.
 *   It is written (then synced) only *after* the sync of its batch has returned: within {@link ./wal.ts | a
 *   tenth of a second} when the log becomes idle, and immediately when the log is closed.
 *
 * The durability marker could be written with its batch in the same sync. But the sectors of one sync may
 * reach the disk in any order, so a power loss would leave durability markers of torn batches. If every
 * sector survives with a probability of one half, a quarter (one-sector batch) to a half (long batch) of all
 * power losses during a sync would leave a log that looks corrupt after a plain crash. A durability marker
 * that is written afterwards proves durability, and a plain crash is never mistaken for corruption. The cost:
 * the *newest* batch has no evidence until the next batch or the marker that is written when idle. Corruption
 * of exactly that batch, together with a crash within that tenth of a second, would be mistaken for a torn
 * write.
 *
 * ## Recovering
 *
 * If the corrupt end of the log was durable and nothing valid lies after it, the node may continue without it
 * as *recovering*. A recovering node grants no vote and does not campaign until it has every entry that its
 * leader had at the time of its recovery request.
 *
 * No acknowledged write is lost, for this reason: an entry that this node acknowledged was committed by a
 * majority, and every other member of that majority still has it. A leader without the entry can't be elected
 * by the votes of the remaining nodes. The vote of this node could decide such an election, because the node
 * has lost the entry, so that vote is withheld. When the node has caught up within one term, it again
 * has every committed entry that it ever acknowledged.
 *
 * Recovering needs another node that can restore the entries. So the only voter of a cluster refuses to
 * start. So does a node that has lost even the configuration, because it knows no other node.
 *
 * By the same argument, a log that is corrupt in the *middle* could be truncated there. It is rejected
 * anyway, for two reasons. A corrupt end is the result of a power loss and a disk that misreports its syncs,
 * on an otherwise healthy machine. Corruption in a sealed segment means that the disk loses data at rest, and
 * a node on such a disk should be replaced, not repaired again and again. And the entries after the
 * corruption are valid. If several nodes are corrupt, those entries may be the last copies of acknowledged
 * writes, and startup must never discard them. Replacing the member copies the same log to a reliable disk.
 *
 * ## Consistency of term, log and snapshots
 *
 * Each file may be valid and still be inconsistent with the others, for example after an old backup of one
 * file was restored or a rename was lost. A combination that no crash can explain is rejected. A corrupt
 * snapshot is harmless while the log still has every entry after an older snapshot, or every entry at all.
 * The corrupt file is then set aside.
 *
 * ## The directory as a whole
 *
 * Startup errors and `kvorum check` name the label of a rule. Besides the labels in the tables, examine.ts
 * and inspect.ts report these:
 *
 * | label | finding | the node |
 * |---|---|---|
 * | `one copy` | one copy of the term and vote is corrupt | repairs it from the other |
 * | `no term` | both copies are corrupt | exits |
 * | `no log` | the log is lost | exits |
 * | `identity` | the directory's identity is lost | exits |
 * | `new cluster` | `kvorum recover` was interrupted | exits |
 *
 * The remedies are in docs/operations/recovery.md.
 */

/** Facts about the end of the valid log. */
export interface TailFacts {
  /** Whether the header of the segment can be read. */
  readonly headerValid: boolean;
  /** Whether the header continues where the previous segment ended. */
  readonly follows: boolean;
  /** Whether the expected batch is corrupt, or is absent (zeros) although there is evidence for it. */
  readonly corrupted: boolean;
  /** Whether a later segment exists. */
  readonly sealed: boolean;
  /** Whether a later segment is known to have existed, but is missing. */
  readonly successorMissing: boolean;
  /**
   * Whether a valid record has impossible content: a gap between indexes, or a broken chain. No crash causes
   * that.
   */
  readonly inconsistent: boolean;
  /** Whether a valid later batch was written when this one was durable. */
  readonly laterBatchProves: boolean;
  /** Whether a durability marker covers this batch or a later one. */
  readonly markerProves: boolean;
  /** Whether every slot in the ring of durability markers is valid or empty. */
  readonly ringReadable: boolean;
  /** Whether another voter is known, which can restore the missing entries. */
  readonly restorable: boolean;
}

/**
 * - `truncate`: remove the batch, which was never acknowledged.
 * - `recover`: remove the batch, which was durable. First record that this node may have lost acknowledged
 *   entries.
 */
export type TailVerdict = 'ok' | 'truncate' | 'recover' | 'refuse';

/** A row of a table. */
export interface Rule<Facts, Verdict> {
  readonly label: string;
  readonly when: Partial<Facts>;
  readonly verdict: Verdict;
  /** The reason, for the report and the error message. */
  readonly because: string;
}

export type TailRule = Rule<TailFacts, TailVerdict>;

export const TAIL_RULES: readonly TailRule[] = [
  {
    label: 'head damaged',
    when: { headerValid: false },
    verdict: 'refuse',
    because: 'a crash cannot cause this, because the header is synced before the segment gets its name',
  },
  {
    label: 'segment missing',
    when: { follows: false },
    verdict: 'refuse',
    because: 'an earlier segment is missing or is an old copy',
  },
  {
    label: 'inconsistent',
    when: { inconsistent: true },
    verdict: 'refuse',
    because: 'a valid record contradicts the ones before it',
  },
  {
    label: 'successor missing',
    when: { successorMissing: true },
    verdict: 'refuse',
    because: 'this segment was sealed, so the next one existed',
  },
  { label: 'clean', when: { corrupted: false }, verdict: 'ok', because: 'the log ends with a valid batch' },
  {
    label: 'sealed',
    when: { sealed: true },
    verdict: 'refuse',
    because: 'the segment was complete and durable before the next one was started',
  },
  {
    label: 'later batch',
    when: { laterBatchProves: true },
    verdict: 'refuse',
    because: 'a valid later batch shows that this one was durable',
  },
  {
    label: 'lost end',
    when: { markerProves: true, restorable: true },
    verdict: 'recover',
    because: 'a durability marker shows that it was durable, and no valid batch follows it',
  },
  {
    label: 'nobody to ask',
    when: { markerProves: true },
    verdict: 'refuse',
    because:
      'a durability marker shows that it was durable, and no other voter is known that could restore it',
  },
  {
    label: 'ring unreadable',
    when: { ringReadable: false },
    verdict: 'refuse',
    because: 'the durability markers, which distinguish a torn write from corruption, are corrupt too',
  },
  {
    label: 'torn tail',
    when: {},
    verdict: 'truncate',
    because: 'the write was interrupted before it was durable',
  },
];

/**
 * Facts about the consistency of term, log and snapshots. "The snapshot" is the newest *valid* one, if any.
 */
export interface StateFacts {
  /** Whether the log ends in a higher term than the stored one. */
  readonly termBehind: boolean;
  /** Whether a snapshot file is corrupt. */
  readonly snapshotCorrupt: boolean;
  /** Whether the snapshot covers all entries before the beginning of the log. */
  readonly covered: boolean;
  /** Whether the log has the last entry of the snapshot. */
  readonly agrees: boolean;
  /**
   * Whether the log should have the snapshot's last entry: the log starts right after it, or has committed a
   * different entry at that index.
   */
  readonly contradicts: boolean;
}

/**
 * `install`: the snapshot came from a leader and replaces the log, but a crash interrupted the installation.
 */
export type StateVerdict = 'ok' | 'install' | 'refuse';

export type StateRule = Rule<StateFacts, StateVerdict>;

export const STATE_RULES: readonly StateRule[] = [
  {
    label: 'term behind',
    when: { termBehind: true },
    verdict: 'refuse',
    because: 'a term is stored before its entries, so the term-vote files are old copies',
  },
  {
    label: 'snapshot needed',
    when: { snapshotCorrupt: true, covered: false },
    verdict: 'refuse',
    because: 'the log no longer holds the entries up to its index, and no other snapshot does',
  },
  {
    label: 'snapshot missing',
    when: { covered: false },
    verdict: 'refuse',
    because: 'the log is compacted only up to a durable snapshot, so a snapshot is missing',
  },
  {
    label: 'snapshot contradicts',
    when: { agrees: false, contradicts: true },
    verdict: 'refuse',
    because: 'a snapshot holds only committed entries, but the log has committed a different one',
  },
  {
    label: 'snapshot received',
    when: { agrees: false },
    verdict: 'install',
    because: 'it came from a leader, and its installation was interrupted before the old log was removed',
  },
  {
    label: 'older snapshot',
    when: { snapshotCorrupt: true },
    verdict: 'ok',
    because: 'the log holds every entry that the corrupt snapshot covered',
  },
  { label: 'consistent', when: {}, verdict: 'ok', because: 'term, log and snapshots are consistent' },
];

/** Returns the first rule whose conditions all hold. */
export function decide<Facts extends object, Verdict>(
  rules: readonly Rule<Facts, Verdict>[],
  facts: Facts,
): Rule<Facts, Verdict> {
  const keys = Object.keys(facts) as (keyof Facts)[];
  const rule = rules.find(({ when }) =>
    keys.every((key) => when[key] === undefined || when[key] === facts[key]),
  );
  // The last rule of each table has no conditions.
  return rule as Rule<Facts, Verdict>;
}
