/** How values and the library's objects look in messages and logs. */
import { inspect, type InspectOptions } from 'node:util';

const LENGTH_MAX = 80;

/** Returns a short form of any value, on one line. */
export function shown(value: unknown): string {
  const text = inspect(value, {
    depth: 0,
    compact: true,
    breakLength: Infinity,
    maxStringLength: LENGTH_MAX,
  });
  return text.length > LENGTH_MAX ? `${text.slice(0, LENGTH_MAX)}…` : text;
}

/** Makes `console.log` and `JSON.stringify` show the summary of each object of a class. */
export function showAs<T extends object>(prototype: T, summary: (object: T) => object): void {
  Object.defineProperties(prototype, {
    toJSON: {
      writable: true,
      value(this: T): object {
        return summary(this);
      },
    },
    [inspect.custom]: {
      writable: true,
      value(this: T, _depth: number, options: InspectOptions): string {
        return `${this.constructor.name} ${inspect(summary(this), options)}`;
      },
    },
  });
}
