/**
 * Finds the members of a geospatial index that are inside a circle, a rectangle or a polygon. At most nine
 * cells are searched, the centre cell and its neighbours, which are just large enough to cover the shape.
 * Every member in them is checked.
 *
 * The steps are exactly those of Redis, because replies show the order in which members are found, and
 * because the cells miss parts of a shape near the poles and at the borders of the map.
 */
import {
  type Area,
  areaOf,
  type Cell,
  cellOf,
  degrees,
  EARTH_RADIUS,
  neighbour,
  type Place,
  placeOf,
  radians,
  scoresOf,
  STEP_MAX,
} from './geohash.ts';
import { cosine } from '../base/trigonometry.ts';
import type { Member, SortedSet } from './sorted-set.ts';
import { Distance, lengthOf } from './geo-distances.ts';
import { encloses, type Polygon } from './geo-polygon.ts';
import { meter, OBJECT_BYTES, SLOT_BYTES } from '../base/meter.ts';

/** Steps to find the cells around a shape, to test a member, and to test it against an edge of a polygon. */
const CELLS_STEPS = 3000;
const MEMBER_STEPS = 600;
const EDGE_STEPS = 6;

/** The area to search. `unit`: metres per unit. */
export type Shape =
  | Polygon
  | { readonly kind: 'circle'; readonly middle: Place; readonly radius: number; readonly unit: number }
  | {
      readonly kind: 'box';
      readonly middle: Place;
      readonly width: number;
      readonly height: number;
      readonly unit: number;
    };

/** A member inside the shape. */
export interface Found {
  readonly member: Member;
  readonly place: Place;
  /** Distance from the centre. */
  readonly distance: Distance;
}

/**
 * Returns members inside the shape, in an arbitrary but fixed order. `limit`: the most to return, 0 for all.
 */
export function search(set: SortedSet, shape: Shape, limit: number): Found[] {
  const found: Found[] = [];
  const full = (): boolean => limit > 0 && found.length >= limit;
  const isInside = insideOf(shape);
  const memberSteps = MEMBER_STEPS + (shape.kind === 'polygon' ? EDGE_STEPS * shape.vertices.length : 0);
  meter.work(CELLS_STEPS);
  let last: Cell | null = null;
  for (const [at, cell] of cellsOf(shape).entries()) {
    if (cell === null) continue;
    // On a coarse grid two neighbours may be the same cell, so skip a repeated one. As in Redis, a neighbour
    // is not compared with the centre cell.
    if (last !== null && at > 0 && last.row === cell.row && last.column === cell.column) continue;
    if (full()) break;
    const [min, max] = scoresOf(cell);
    const ranks = set.ranksByScore({ min, minExcluded: false, max, maxExcluded: true });
    set.visit(ranks, (member) => {
      meter.work(memberSteps);
      const place = placeOf(member.score);
      const distance = new Distance(shape.middle, place);
      if (isInside(place, distance)) {
        // Charge the memory of one result: three objects and the numbers in them.
        meter.charge(4 * OBJECT_BYTES + SLOT_BYTES);
        found.push({ member, place, distance });
      }
      return !full();
    });
    if (at > 0) last = cell;
  }
  return found;
}

/** Returns a predicate for whether a location, at this distance from the centre, is inside the shape. */
function insideOf(shape: Shape): (place: Place, distance: Distance) => boolean {
  const { middle, unit } = shape;
  if (shape.kind === 'polygon') return (place) => encloses(shape, place);
  if (shape.kind === 'circle') {
    const radius = lengthOf(shape.radius * unit);
    // The comparison is negated so that a distance of NaN counts as inside.
    return (_place, distance) => !(distance.compare(radius) > 0);
  }
  const across = lengthOf((shape.width * unit) / 2);
  const along = lengthOf((shape.height * unit) / 2);
  // Measured along the parallel of the place, then along its meridian.
  return (place) =>
    !(
      new Distance(place, { longitude: middle.longitude, latitude: place.latitude }).compare(across) > 0 ||
      new Distance(place, { longitude: place.longitude, latitude: middle.latitude }).compare(along) > 0
    );
}

// --- Cells -------------------------------------------------------------------------------------------------

/**
 * Returns the centre cell and its neighbours in search order. A cell is null if the shape does not overlap
 * it.
 */
function cellsOf(shape: Shape): (Cell | null)[] {
  const { middle } = shape;
  let step = stepFor(radiusOf(shape), middle.latitude);
  let cell = cellOf(middle, step);
  // At step 1 the grid has only two rows and two columns, so a cell and its neighbours always cover the whole
  // map.
  if (step > 1) {
    const bounds = boundsOf(shape);
    if (fallsShort(cell, bounds)) {
      step--;
      cell = cellOf(middle, step);
    }
    if (step > 1) return neighboursWithin(cell, bounds);
  }
  return neighboursWithin(cell, null);
}

/** The greatest distance of the shape's border from the centre, in metres. */
function radiusOf(shape: Shape): number {
  if (shape.kind !== 'box') return shape.radius * shape.unit;
  const [half, otherHalf] = [shape.width / 2, shape.height / 2];
  return Math.sqrt(half * half + otherHalf * otherHalf) * shape.unit;
}

/** Half the length of the equator on Mercator's map, in metres. */
const MERCATOR_MAX = 20_037_726.37;

/**
 * Returns the finest grid (step) whose cells are larger than the radius. Uses a coarser grid near the poles.
 */
function stepFor(radius: number, latitude: number): number {
  if (radius === 0) return STEP_MAX;
  let step = 1;
  for (let reach = radius; reach < MERCATOR_MAX; reach *= 2) step++;
  step -= 2;
  if (Math.abs(latitude) > 66) step--;
  if (Math.abs(latitude) > 80) step--;
  return Math.min(STEP_MAX, Math.max(1, step));
}

/**
 * Returns the bounding box of the shape. East and west are computed on the side nearer the pole, where a
 * degree is shorter.
 */
function boundsOf(shape: Shape): Area {
  if (shape.kind === 'polygon') return shape.bounds;
  const { middle, unit } = shape;
  const height = unit * (shape.kind === 'circle' ? shape.radius : shape.height / 2);
  const width = unit * (shape.kind === 'circle' ? shape.radius : shape.width / 2);
  const up = degrees(height / EARTH_RADIUS);
  const farLatitude = middle.latitude < 0 ? middle.latitude - up : middle.latitude + up;
  const aside = degrees(width / EARTH_RADIUS / cosine(radians(farLatitude)));
  return {
    west: middle.longitude - aside,
    east: middle.longitude + aside,
    south: middle.latitude - up,
    north: middle.latitude + up,
  };
}

/** Whether the cell and its neighbours don't cover the bounds. */
function fallsShort(cell: Cell, bounds: Area): boolean {
  return (
    areaOf(neighbour(cell, 1, 0)).north < bounds.north ||
    areaOf(neighbour(cell, -1, 0)).south > bounds.south ||
    areaOf(neighbour(cell, 0, 1)).east < bounds.east ||
    areaOf(neighbour(cell, 0, -1)).west > bounds.west
  );
}

/** Neighbours in Redis's order: rows to the north, columns to the east. */
const DIRECTIONS: readonly (readonly [north: number, east: number])[] = [
  [0, 0],
  [1, 0],
  [-1, 0],
  [0, 1],
  [0, -1],
  [1, 1],
  [1, -1],
  [-1, 1],
  [-1, -1],
];

function neighboursWithin(cell: Cell, bounds: Area | null): (Cell | null)[] {
  const area = areaOf(cell);
  return DIRECTIONS.map(([north, east]) => {
    const useless =
      bounds !== null &&
      ((north < 0 && area.south < bounds.south) ||
        (north > 0 && area.north > bounds.north) ||
        (east < 0 && area.west < bounds.west) ||
        (east > 0 && area.east > bounds.east));
    return useless ? null : neighbour(cell, north, east);
  });
}
