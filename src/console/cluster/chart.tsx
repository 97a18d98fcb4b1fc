/**
 * A chart of one metric over the last minutes, with a line for each member. The legend shows the values under
 * the pointer.
 */
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import type { MemberView, Sample } from '../../server/console/views.ts';
import { duration } from '../base/format.ts';
import { named } from './names.ts';

const MINUTE_MS = 60_000;
const MINUTES_MAX = 5;
/** The legend shows a sample only if it is within this many ms of the time under the pointer. */
const NEAR_MS = 3000;
/** A line is interrupted where its member has no samples for longer than this. */
const GAP_MS = 5000;
/** The number of line colours that `pages.css` defines. */
const COLOURS = 5;

interface Point {
  readonly ageMs: number;
  readonly value: number | null;
}

export function Swatch({ at }: { at: number }): VNode {
  return <span class={`swatch line${at % COLOURS}`} />;
}

export function Chart({
  title,
  members,
  of,
  format,
}: {
  title: string;
  members: readonly MemberView[];
  of: keyof Sample;
  format: (value: number) => string;
}): VNode {
  const [pointedMs, setPointedMs] = useState(0);
  const lines = members.map(({ id, samples }) => ({
    id,
    points: samples.map((sample) => ({ ageMs: sample.ageMs, value: sample[of] })),
  }));
  const all = lines.flatMap(({ points }) => points);
  const peak = Math.max(0, ...all.map(({ value }) => value ?? 0));
  const top = roundedUp(peak || 1);
  const minutes = Math.min(MINUTES_MAX, Math.ceil(Math.max(1, ...all.map(({ ageMs }) => ageMs)) / MINUTE_MS));
  const xOf = (ageMs: number): number => 100 - (100 * ageMs) / (minutes * MINUTE_MS);
  // Returns the SVG path command for a point. The zero-length line `h0` makes an isolated point visible as a
  // dot.
  const step = ({ ageMs, value }: Point, at: number, points: readonly Point[]): string => {
    const before = points[at - 1];
    const pen = before === undefined || before.value === null || before.ageMs - ageMs > GAP_MS ? 'M' : 'L';
    return value === null ? '' : `${pen}${xOf(ageMs).toFixed(2)} ${(100 - (100 * value) / top).toFixed(1)}h0`;
  };
  const point = ({ clientX, currentTarget }: PointerEvent): void => {
    const { right, width } = (currentTarget as Element).getBoundingClientRect();
    setPointedMs(((right - clientX) / width) * minutes * MINUTE_MS);
  };
  return (
    <section class="card chart">
      <h3>{title}</h3>
      <div
        class="plot"
        role="img"
        aria-label={`${title}: at most ${format(peak)} in the last ${minutes} min`}
      >
        <div class="scale">
          <span>{format(top)}</span>
          <span>{format(top / 2)}</span>
          <span>0</span>
        </div>
        <svg
          viewBox="0 -2 100 104"
          preserveAspectRatio="none"
          onPointerMove={point}
          onPointerLeave={() => setPointedMs(0)}
        >
          <path
            class="rules"
            d={`M0 0h100M0 50h100M0 100h100${pointedMs > 0 ? `M${xOf(pointedMs)} 0v100` : ''}`}
          />
          {lines.map(({ points }, at) => (
            <path class={`line${at % COLOURS}`} d={points.map(step).join('')} />
          ))}
        </svg>
        <div class="row spread times">
          <span>{minutes} min ago</span>
          {pointedMs > 0 && <b>{duration(pointedMs)} ago</b>}
          <span>now</span>
        </div>
      </div>
      <ul class="row legend">
        {lines.map(({ id, points }, at) => {
          const value = valueAt(points, pointedMs);
          return (
            <li>
              <Swatch at={at} /> {named(id, members)} <strong>{value === null ? '–' : format(value)}</strong>
            </li>
          );
        })}
      </ul>
    </section>
  );
}

function valueAt(points: readonly Point[], ageMs: number): number | null {
  const distance = (point: Point): number => Math.abs(point.ageMs - ageMs);
  const near = points.filter((point) => distance(point) < NEAR_MS);
  return near.sort((one, other) => distance(one) - distance(other))[0]?.value ?? null;
}

function roundedUp(value: number): number {
  const unit = 10 ** Math.floor(Math.log10(value));
  return Math.ceil(value / unit) * unit;
}
