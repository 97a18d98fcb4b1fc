/**
 * Compares distances, usually without computing them. An exact distance needs five correctly rounded
 * trigonometric functions, whereas its haversine, which grows with the distance, can be estimated in plain
 * doubles. Estimates are used only if they differ clearly, so every result agrees with {@link
 * distanceBetween}.
 */
import { meter } from '../base/meter.ts';
import { roughCosine, roughSine } from '../base/trigonometry.ts';
import { distanceBetween, EARTH_RADIUS, isOnMap, type Place, radians } from './geohash.ts';

/** Factor by which two estimates must differ to decide a comparison. Their relative error is below 10^-13. */
const CLEARLY = 1 + 1e-9;
const EXACT_STEPS = 5000;

export class Distance {
  /** The estimated haversine of the distance, or NaN if it cannot be estimated reliably. */
  readonly haversine: number;
  readonly #one: Place;
  readonly #other: Place;
  #metres: number | null = null;

  constructor(one: Place, other: Place) {
    this.#one = one;
    this.#other = other;
    this.haversine = estimate(one, other);
  }

  get metres(): number {
    if (this.#metres !== null) return this.#metres;
    // Not a charge: how many distances a sort needs exactly depends on the version of V8.
    meter.progress(EXACT_STEPS);
    return (this.#metres = distanceBetween(this.#one, this.#other));
  }

  /**
   * Returns a number that is positive if this distance is longer than `other`, negative if it is shorter, and
   * 0 if they are equal.
   */
  compare(other: Length): number {
    if (this.haversine > other.haversine * CLEARLY) return 1;
    if (other.haversine > this.haversine * CLEARLY) return -1;
    // Many members may be at one place, such as the customers in a building.
    const isTie = this.haversine === other.haversine && #one in other && this.#one === other.#one;
    if (isTie && isSamePlace(this.#other, other.#other)) return 0;
    return this.metres - other.metres;
  }
}

function isSamePlace(one: Place, other: Place): boolean {
  return one.longitude === other.longitude && one.latitude === other.latitude;
}

export type Length = Pick<Distance, 'metres' | 'haversine'>;

/** `metres`: not negative. */
export function lengthOf(metres: number): Length {
  const sine = roughSine(Math.min(metres / (2 * EARTH_RADIUS), Math.PI / 2));
  return { metres, haversine: sine * sine };
}

function estimate(one: Place, other: Place): number {
  // The centre of a polygon may be at a pole, where the approximate cosine is too inaccurate for an estimate.
  if (!isOnMap(one) || !isOnMap(other)) return NaN;
  const latitude = radians(one.latitude);
  const otherLatitude = radians(other.latitude);
  const u = roughSine((otherLatitude - latitude) / 2);
  const v = roughSine((radians(other.longitude) - radians(one.longitude)) / 2);
  const haversine = u * u + roughCosine(latitude) * roughCosine(otherLatitude) * v * v;
  // Between antipodes the exact distance may be NaN.
  return haversine * CLEARLY < 1 ? haversine : NaN;
}
