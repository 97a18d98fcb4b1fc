/**
 * Facts that nodes tell each other about themselves twice a second, beside Raft. The condition travels as
 * JSON in the link heartbeats. Older releases ignore the body of these, and this release ignores fields that
 * it does not know.
 */
export interface Condition {
  /** The wall clock of the node when this was sent, in ms since 1970. */
  readonly time: number;
  /** Why the node should not lead as long as another one can. */
  readonly trouble: string | null;
  /** The median time of a sync of the node's log, in ms. */
  readonly syncMs: number;
  /** Older releases send none. */
  readonly apply?: ApplyReport | undefined;
}

/** How far a node has applied the log: see `rescue/healing.ts`. */
export interface ApplyReport {
  readonly applied: number;
  /** The newest snapshot that other nodes can fetch. `dataBytes`: its size in memory. */
  readonly snapshot: Readonly<Record<'index' | 'bytes' | 'checksum' | 'dataBytes', number>> | null;
  /** `needs`: the lowest index of a snapshot that heals the node. `capacityBytes`: the most data in it. */
  readonly stuck: {
    readonly reason: 'crashed' | 'diverged';
    readonly entry: number;
    readonly needs: number;
    readonly capacityBytes: number;
  } | null;
}

export function encodeCondition(condition: Condition): Uint8Array {
  return Buffer.from(JSON.stringify(condition));
}

/** Returns `null` if the bytes make no sense here. */
export function decodeCondition(bytes: Uint8Array): Condition | null {
  let fields: unknown;
  try {
    fields = JSON.parse(Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString());
  } catch {
    return null;
  }
  const { time, trouble, syncMs, apply } = (fields ?? {}) as Partial<Record<keyof Condition, unknown>>;
  if (typeof time !== 'number' || !Number.isSafeInteger(time) || time < 0) return null;
  return {
    time,
    trouble: typeof trouble === 'string' ? trouble : null,
    syncMs: typeof syncMs === 'number' && syncMs >= 0 ? syncMs : 0,
    ...(isApplyReport(apply) && { apply }),
  };
}

function isApplyReport(value: unknown): value is ApplyReport {
  const { applied, snapshot, stuck } = (value ?? {}) as Partial<ApplyReport>;
  const numbers = [applied];
  if (snapshot !== null)
    numbers.push(snapshot?.index, snapshot?.bytes, snapshot?.checksum, snapshot?.dataBytes);
  if (stuck !== null) numbers.push(stuck?.entry, stuck?.needs, stuck?.capacityBytes);
  return numbers.every(Number.isFinite);
}
