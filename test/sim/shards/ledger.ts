/**
 * A ledger is a string key that clients only append to, with a unique token per write. The final value then
 * shows the order of all writes, and the history is checked against it in linear time.
 */
import type { World } from './world.ts';

export const TOKEN_BYTES = 6;

export function tokenOf(number: number): string {
  return `<${String(number).padStart(TOKEN_BYTES - 2, '0')}>`;
}

export class Ledger {
  readonly key: string;
  readonly database: number;
  /** Length of the longest value that a client has seen. */
  length = 0;
  /**
   * The key was flushed, or lost with its shard. From then on its value no longer shows the order of all
   * writes.
   */
  isVoid = false;
  /** The tokens that must never be seen again. */
  #flushed: readonly string[] = [];
  readonly #world: World;
  /**
   * By token: `end` is the offset at which it ends, 0 if it was definitely not written, or null if that is
   * unknown. `least` is the smallest possible end.
   */
  readonly #writes = new Map<string, { readonly end: number | null; readonly least: number }>();
  readonly #reads: string[] = [];

  constructor(world: World, key: string, database: number) {
    this.#world = world;
    this.key = key;
    this.database = database;
  }

  check(holds: boolean, broken: () => string): void {
    this.#world.check(holds || this.isVoid, broken);
  }

  /** The tokens whose writes are acknowledged. */
  get written(): string[] {
    return [...this.#writes].flatMap(([token, { end }]) => (end ? [token] : []));
  }

  /** Records that a flush has removed these tokens. */
  flushed(tokens: readonly string[]): void {
    this.#flushed = [...this.#flushed, ...tokens];
  }

  /**
   * Records a write. `before` is `length` at the time when the write was sent. `end` is the reply: 0 if the
   * write was rejected, null if its outcome is unknown.
   */
  wrote(token: string, before: number, end: number | null): void {
    this.#writes.set(token, { end, least: before + TOKEN_BYTES });
    this.check(
      !end || end > before,
      () => `LZ: ${token} ends ${this.key} at ${end}, after ${before} was seen`,
    );
    this.length = Math.max(this.length, end ?? 0);
  }

  read(before: number, value: string): void {
    this.check(
      value.length >= before,
      () => `LZ: ${this.key} has ${value.length} bytes after ${before} were seen`,
    );
    this.#reads.push(value);
    this.length = Math.max(this.length, value.length);
  }

  finish(value: string): void {
    const { key } = this;
    const world = this.#world;
    for (const token of world.oracle.hasLostShard ? [] : this.#flushed)
      world.check(!value.includes(token), () => `FL: ${token} is in ${key} after FLUSHALL`);
    if (this.isVoid) return;
    for (const read of this.#reads)
      world.check(value.startsWith(read), () => `LZ: ${key} was read as ${read}, but is finally ${value}`);
    for (const [token, { end, least }] of this.#writes) {
      const at = value.indexOf(token);
      const found = at === -1 ? 0 : at + TOKEN_BYTES;
      world.check(at === value.lastIndexOf(token), () => `EO: ${token} appears twice in ${key}`);
      world.check(
        end === null ? found === 0 || found >= least : found === end,
        () => `DU: ${token} ends at ${found} in ${key}, but its reply was ${end}`,
      );
    }
  }
}
