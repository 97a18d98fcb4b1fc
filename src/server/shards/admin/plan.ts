/** Plans which slots to migrate so that all shards hold about the same amount of data. */
import { countOf, joined, type Range, type Ranges } from '../../../store/slots/ranges.ts';
import { SLOTS } from '../../../store/slots/slot.ts';

/** Size limit of one migration. Its keys use memory in both shards until it ends. */
export const MOVE_BYTES_MAX: number = 2 ** 30;
/** No migrations are planned if every shard is within this fraction of the mean. */
const TOLERANCE = 0.02;
/** A base weight added to each slot's bytes, so that a cluster with few keys is balanced by slot count. */
const SLOT_BYTES = 1024;

export interface Holding {
  readonly name: string;
  readonly slots: Ranges;
}

export interface PlannedMove {
  readonly from: string;
  readonly to: string;
  readonly slots: Ranges;
  readonly bytes: number;
}

/** `bytes` holds the data size of each slot. `emptied` lists the shards that should end up without slots. */
export function planMoves(
  shards: readonly Holding[],
  bytes: readonly number[],
  emptied: readonly string[],
): PlannedMove[] {
  const weightOf = (slot: number): number => (bytes[slot] ?? 0) + SLOT_BYTES;
  const loads = shards.map(({ name, slots }) => {
    const all = slots.flatMap(([first, last]) =>
      Array.from({ length: last - first + 1 }, (_, at) => first + at),
    );
    return {
      name,
      slots: all,
      stays: !emptied.includes(name),
      weight: all.reduce((sum, slot) => sum + weightOf(slot), 0),
    };
  });
  const staying = loads.filter(({ stays }) => stays);
  const mean = loads.reduce((sum, { weight }) => sum + weight, 0) / staying.length;
  const isEven = loads.every(({ stays, weight }) =>
    stays ? Math.abs(weight - mean) <= TOLERANCE * mean : weight === 0,
  );
  if (isEven || staying.length === 0 || countOf(shards.flatMap(({ slots }) => slots)) !== SLOTS) return [];
  const moves: { from: string; to: string; slots: Range[]; bytes: number }[] = [];
  const lightest = (): (typeof loads)[number] =>
    staying.reduce((one, other) => (other.weight < one.weight ? other : one));
  for (const source of loads.filter(({ stays, weight }) => !stays || weight > mean)) {
    let target = lightest();
    for (const slot of source.slots.toReversed()) {
      const weight = weightOf(slot);
      // Fill one target at a time, which keeps its slot ranges contiguous.
      if (target.weight + weight / 2 > mean) target = lightest();
      if (source.stays && (source.weight - weight / 2 < mean || target.weight + weight >= source.weight))
        continue;
      source.weight -= weight;
      target.weight += weight;
      let move = moves.findLast(({ from, to }) => from === source.name && to === target.name);
      if (move === undefined || move.bytes >= MOVE_BYTES_MAX)
        moves.push((move = { from: source.name, to: target.name, slots: [], bytes: 0 }));
      move.slots.push([slot, slot]);
      move.bytes += bytes[slot] ?? 0;
    }
  }
  return moves.map((move) => ({ ...move, slots: joined(move.slots) }));
}
