/** The time of a log line. pino has no option for a single line, and would write the field twice. */

let chosen: number | undefined;

/** For pino's option `timestamp`. */
export function timestamp(): string {
  return `,"time":${chosen ?? Date.now()}`;
}

/** Gives the lines that `log` writes this time, in ms since 1970. */
export function logAt(time: number | undefined, log: () => void): void {
  chosen = time;
  try {
    log();
  } finally {
    chosen = undefined;
  }
}
