/**
 * Limits of JSON documents and commands. A write runs on every node and again at each restart, so work is
 * counted, never timed. The counts decide what a log entry does: change them only with the log's version.
 */
import { refuse } from '../errors.ts';
import { meter } from '../base/meter.ts';

/** Arrays and objects inside each other. */
export const DEPTH_MAX = 128;
/** Memory of one document, and of all values that one command brings. */
export const DOCUMENT_BYTES_MAX: number = 256 * 2 ** 20;
/** Memory of the values in one reply, plus their escapes and indentation. */
export const REPLY_BYTES_MAX: number = DOCUMENT_BYTES_MAX;
/** Memory for matches, operands and changed containers while a command runs. A full node has this much. */
const HELD_BYTES_MAX: number = 16 * 2 ** 20;
/** Memory of the copies of values that one command puts at several matches. */
const COPIES_BYTES_MAX: number = 8 * 2 ** 20;
/** Work of one command. A step is about a look at one value. */
export const STEPS_MAX = 5_000_000;
/** Bytes that one step compares or copies. */
export const BYTES_PER_STEP = 16;

/** Prices in the steps of `scripts/costs.ts`. */
const SCRIPT_STEPS = { step: 40, byte: 4 } as const;

export const TOO_DEEP: string = `ERR recursion limit exceeded: a JSON document may be ${DEPTH_MAX} levels deep`;
export const TOO_LARGE: string = `ERR the JSON would take more than ${DOCUMENT_BYTES_MAX} bytes of memory; split it over several keys and commands`;
const TOO_MUCH_WORK = `ERR the JSON command takes more than ${STEPS_MAX} steps; use a path that visits fewer values, or a simpler pattern`;
const HOLDS_TOO_MUCH = `ERR the JSON command needs more than ${HELD_BYTES_MAX} bytes while it runs; use a smaller operand, or a path that matches fewer values, such as a slice`;
const TOO_MANY_COPIES = `ERR the copies of the JSON value would take more than ${COPIES_BYTES_MAX} bytes; use a path that matches fewer values`;
const TOO_LONG = `ERR the JSON reply would take more than ${REPLY_BYTES_MAX} bytes; ask for fewer values`;

/** Counts what one command does, and refuses the command at a limit. */
export class Work {
  /** Bytes counted by `holds`. Set it back when they have become garbage. */
  held = 0;
  /** Bytes counted by `copies`. */
  copied = 0;
  readonly #script: { extraSteps: number };
  #steps = STEPS_MAX;
  #input = DOCUMENT_BYTES_MAX;
  #output: number;

  /** `script`: the context of the command, through which a calling script pays. */
  constructor(script: { extraSteps: number } = { extraSteps: 0 }, replyBytesMax: number = REPLY_BYTES_MAX) {
    this.#script = script;
    this.#output = replyBytesMax;
  }

  steps(count: number): void {
    if ((this.#steps -= count) < 0) refuse(TOO_MUCH_WORK);
    this.#script.extraSteps += SCRIPT_STEPS.step * count;
  }

  /** Counts comparing or copying bytes. */
  bytes(count: number): void {
    this.steps(1 + Math.floor(count / BYTES_PER_STEP));
  }

  holds(bytes: number): void {
    if ((this.held += bytes) > HELD_BYTES_MAX) refuse(HOLDS_TOO_MUCH);
    meter.require(this.held);
  }

  copies(bytes: number): void {
    this.bytes(bytes);
    if ((this.copied += bytes) > COPIES_BYTES_MAX) refuse(TOO_MANY_COPIES);
  }

  /** Charges a script for reading a text, whose length the request limits. */
  scans(bytes: number): void {
    this.#script.extraSteps += SCRIPT_STEPS.byte * bytes;
  }

  input(bytes: number): void {
    if ((this.#input -= bytes) < 0) refuse(TOO_LARGE);
    meter.charge(bytes);
    this.#script.extraSteps += SCRIPT_STEPS.byte * bytes;
  }

  output(bytes: number): void {
    if ((this.#output -= bytes) < 0) refuse(TOO_LONG);
    meter.charge(bytes);
    this.#script.extraSteps += SCRIPT_STEPS.byte * bytes;
  }
}
