/** The 16,384 slots from left to right, in one row for each shard. */
import type { VNode } from 'preact';
import type { ClusterSummary } from '../../server/shards/admin/status-types.ts';
import { count, counted, slotRanges } from '../base/format.ts';

export const SLOTS = 16_384;
const TICKS = [0, SLOTS / 2, SLOTS - 1];

export function SlotMap({ summary: { shards, moves, unavailable } }: { summary: ClusterSummary }): VNode {
  const open = moves.filter(({ endedAt }) => endedAt === 0);
  return (
    <section class="card slot-map" aria-label="Slot map">
      {shards.map(({ name, state, slots, slotCount }) => (
        <Row name={name} label={`${name} owns ${counted(slotCount, 'slot')}: ${slotRanges(slots) || 'none'}`}>
          <Slots kind={state === 'ok' ? 'owned' : 'idle'} ranges={[slots]} />
          <Slots kind="arriving" ranges={open.flatMap((move) => (move.to === name ? move.slots : []))} />
        </Row>
      ))}
      {unavailable.length > 0 && (
        <Row
          name="Unavailable"
          label={`Unavailable: ${slotRanges(unavailable.map(({ slots }) => slots).join())}`}
        >
          <Slots kind="unavailable" ranges={unavailable.map(({ slots }) => slots)} />
        </Row>
      )}
      <div class="ticks" aria-hidden="true">
        {TICKS.map((slot) => (
          <span>{count(slot)}</span>
        ))}
      </div>
      <ul class="row legend">
        {Object.entries({
          owned: 'owned',
          arriving: 'migrating here',
          idle: 'owned by a shard that does not serve',
          unavailable: 'unavailable',
        }).map(([kind, text]) => (
          <li>
            <span class={`swatch ${kind}`} /> {text}
          </li>
        ))}
      </ul>
    </section>
  );
}

function Row({ name, label, children }: { name: string; label: string; children: VNode | VNode[] }): VNode {
  return (
    <>
      <span>{name}</span>
      <svg viewBox={`0 0 ${SLOTS} 1`} preserveAspectRatio="none" role="img" aria-label={label}>
        <title>{label}</title>
        {children}
      </svg>
    </>
  );
}

/** Draws all ranges as one path, because there may be thousands. Its outline keeps a single slot visible. */
function Slots({ kind, ranges }: { kind: string; ranges: readonly string[] }): VNode {
  const boxes = Array.from(
    ranges.join().matchAll(/(\d+)(?:-(\d+))?/g),
    ([, first, last = first]) => `M${first} 0H${Number(last) + 1}V1H${first}z`,
  );
  return <path class={kind} d={boxes.join('')} />;
}
