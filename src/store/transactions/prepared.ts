/**
 * A prepared transaction, and its snapshot encoding.
 *
 * ```
 * prepared := string*  header
 * header   := JSON: the fields of `Prepared`, with the number of its arguments for each write, and the
 *             position among the distinct strings for each input that is a string
 * string   := the arguments of all writes, then the distinct strings among the inputs
 * ```
 *
 * Each is a record of its own, because all together can be longer than a record may be.
 */
import { jsonArgument } from '../base/json-argument.ts';
import { OBJECT_BYTES, SLOT_BYTES } from '../base/meter.ts';
import type { Prepare } from './messages.ts';

/** A value that a write has read outside of its slot: see `TransactionTable.input`. */
export type Input = string | number | boolean | null;

/** A write that ran in the trial. Conditions, guards and reads are not run again. */
export interface PreparedWrite {
  readonly args: readonly string[];
  readonly database: number;
  /** The number of the write before it. */
  readonly writeNumber: number;
  readonly inputs: Input[];
}

/** The circumstances of a trial run, which are recreated for the commit. */
export interface Environment {
  /** The log time of the first prepare with this id, in ms since 1970. */
  readonly time: number;
  /** The last value of the `ScriptClock`, if it has one. */
  readonly microseconds?: number | undefined;
  /** The seed of the first write: the index of an entry, and a position in it. */
  readonly entry: number;
  readonly ordinal: number;
  readonly format: number;
  /** The number of databases. */
  readonly databases: number;
}

export interface Prepared extends Prepare, Environment {
  /** The write number of the prepare itself. The numbers that follow it are reserved for `writes`. */
  readonly number: number;
  readonly writes: readonly PreparedWrite[];
  /** Bytes by which the writes make the data grow; 0 if it shrinks. */
  readonly growth: number;
  /** Leases that the writes have used, or that have ended without their keys in the locked slots. */
  readonly leases: Set<number>;
}

interface Header extends Omit<Prepared, 'writes' | 'leases'> {
  readonly writes: readonly (Omit<PreparedWrite, 'args'> & { readonly args: number })[];
  readonly leases: readonly number[];
}

const PREPARED_BYTES = 1024;
const WRITE_BYTES = 3 * OBJECT_BYTES;

function textsOf({ writes }: Prepared): Set<string> {
  const texts = new Set<string>();
  for (const { inputs } of writes)
    for (const input of inputs) if (typeof input === 'string') texts.add(input);
  return texts;
}

/** The memory that is reserved until the transaction ends. The same on every node. */
export function reservedBytes(prepared: Prepared): number {
  let bytes = PREPARED_BYTES + OBJECT_BYTES * prepared.slots.length + prepared.growth;
  for (const { args, inputs } of prepared.writes) {
    bytes += WRITE_BYTES + SLOT_BYTES * (args.length + inputs.length);
    for (const arg of args) bytes += arg.length;
  }
  for (const text of textsOf(prepared)) bytes += text.length;
  return bytes;
}

export function encodePrepared(prepared: Prepared): { header: string; strings: string[] } {
  const positions = new Map(Array.from(textsOf(prepared), (text, at) => [text, String(at)]));
  const header: Header = {
    ...prepared,
    leases: [...prepared.leases],
    writes: prepared.writes.map((write) => ({
      ...write,
      args: write.args.length,
      inputs: write.inputs.map((input) => (typeof input === 'string' ? (positions.get(input) ?? '') : input)),
    })),
  };
  const strings = [...prepared.writes.flatMap(({ args }) => args), ...positions.keys()];
  return { header: jsonArgument(header), strings };
}

export function decodePrepared(text: string, strings: readonly string[]): Prepared {
  const header = JSON.parse(text) as Header;
  const texts = strings.slice(header.writes.reduce((sum, { args }) => sum + args, 0));
  let next = 0;
  return {
    ...header,
    leases: new Set(header.leases),
    writes: header.writes.map((write) => ({
      ...write,
      args: strings.slice(next, (next += write.args)),
      inputs: write.inputs.map((input) => (typeof input === 'string' ? (texts[Number(input)] ?? '') : input)),
    })),
  };
}
