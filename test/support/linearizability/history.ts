/**
 * The requests that clients sent to a cluster, and their replies.
 *
 * A history is a list of operations. Each spans the interval from when it was sent to when its reply arrived.
 * A history is linearizable if every operation can be assigned one point in time inside its interval such
 * that executing the operations one by one at these points produces the replies that the clients received
 * (Herlihy & Wing, 1990).
 *
 * An operation is a list of commands that take effect atomically. A single command is a transaction with one
 * command. An operation without a reply (a lost connection, or a reply that says "unknown") may take effect
 * at any time after it was sent, even much later, or never.
 */
import { readFileSync, writeFileSync } from 'node:fs';

/** A command and its arguments, as on the wire. */
export type Call = readonly [string, ...string[]];

export type Reply = string | number | null | readonly Reply[];

export interface Outcome {
  /** When the reply arrived. */
  readonly returned: number;
  /**
   * One reply for each call. `null` means that the operation was executed by then, and that any replies are
   * acceptable.
   */
  readonly replies: readonly Reply[] | null;
}

export interface Operation {
  readonly client: string;
  /** When the operation was sent. All times in a history are milliseconds on one monotonic clock. */
  readonly invoked: number;
  readonly calls: readonly Call[];
  /** `null`: it is unknown whether and when the operation took effect. */
  readonly outcome: Outcome | null;
}

/** A history in a file: the first line is the title, every other line an operation. */
export interface NamedHistory {
  readonly title: string;
  readonly operations: readonly Operation[];
}

export function readHistory(file: string): NamedHistory {
  const [first = '', ...rest] = readFileSync(file, 'utf8').trimEnd().split('\n');
  const { title } = JSON.parse(first) as { title: string };
  return { title, operations: rest.map((line) => JSON.parse(line) as Operation) };
}

export function writeHistory(file: string, { title, operations }: NamedHistory): void {
  const lines = [{ title }, ...operations].map((record) => JSON.stringify(record));
  writeFileSync(file, `${lines.join('\n')}\n`);
}
