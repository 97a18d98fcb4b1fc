/**
 * The combined log of `kvorum dev`. While the whole cluster starts or stops, it is normal that nodes can't
 * reach each other, so only errors are shown.
 */
import { type LogRecord, logText } from '../../server/logging/log-text.ts';

export const INFO = 30;
export const ERROR = 50;
/**
 * Alarms that a slow start raises. They are hidden during startup, because their advice is meant for a
 * cluster that has lost nodes.
 */
const START_ALARMS: ReadonlySet<unknown> = new Set(['no-leader', 'shard-unreachable']);
const STILL_STARTING = 'Still starting: waiting for all nodes, and for the election of a leader …\n';

export class DevLog {
  phase: 'starting' | 'running' | 'stopping' = 'starting';
  readonly #write: (text: string) => void;
  #hasReportedDelay = false;

  constructor(write: (text: string) => void) {
    this.#write = write;
  }

  add(record: LogRecord): void {
    if (this.phase !== 'running' && record.level < ERROR) return;
    if (this.phase === 'running' || !START_ALARMS.has(record['alarm'])) this.#write(logText(record));
    else if (this.phase === 'starting' && !this.#hasReportedDelay) {
      this.#hasReportedDelay = true;
      this.#write(STILL_STARTING);
    }
  }
}

/** Parses a log line. A line that is not JSON is a startup error, or was truncated when the node exited. */
export function recordOf(line: string): LogRecord {
  try {
    if (line.startsWith('{"level"')) return JSON.parse(line) as LogRecord;
  } catch {
    // Not valid JSON, so the line is shown as plain text.
  }
  return { level: ERROR, time: Date.now(), msg: line };
}
