/** Counts the records and keys of an import for its summary, and finds records that repeat a key. */
import { counted } from './plurals.ts';
import type { ImportFormat, ReadCommand } from '../formats/format.ts';
import { databasesOf } from '../formats/replay/databases.ts';
import { hasArity } from '../store/arity.ts';
import { fnv1a } from '../store/base/fnv.ts';
import { absorb, finish } from '../store/base/word-hash.ts';
import { keyReferences } from '../store/key-specs.ts';
import { dataCommandOf } from '../store/table.ts';

/** Their hashes take 256 MiB. Further keys are only compared with these. */
const COUNTED_KEYS_MAX = 25_000_000;
const LOAD_FACTOR_MAX = 0.75;

export class Tally {
  /** Number of records that replaced an earlier one, and the first of them. */
  repeats = 0;
  firstRepeat: ReadCommand | null = null;
  /** What a record, which sets one key, is called. Null for logs, in which keys are expected to repeat. */
  readonly unit: 'row' | 'record' | null;
  readonly #keysMax: number;
  /**
   * An open-addressing table of pairs of 32-bit hashes, because the names might not fit into memory. A slot
   * whose second hash is 0 is free.
   */
  #hashes = new Int32Array(2048);
  #keys = 0;
  #hasOverflowed = false;
  #records = 0;
  #lastOffset = -1;

  constructor(
    { format, appendOnly }: { readonly format: ImportFormat; readonly appendOnly: boolean },
    keysMax: number = COUNTED_KEYS_MAX,
  ) {
    const isLog = appendOnly || format === 'resp' || format === 'kvlg';
    this.unit = isLog ? null : format === 'csv' ? 'row' : 'record';
    this.#keysMax = keysMax;
  }

  count(read: ReadCommand): void {
    const { args, database, offset } = read;
    if (this.unit === null) return this.#countWrittenKeys(read);
    // All commands of a record have its offset, and the first one names its key.
    if (offset === this.#lastOffset || args[0] === 'FUNCTION') return;
    this.#lastOffset = offset;
    this.#records++;
    if (this.#add(database, args[1] ?? '')) return;
    this.repeats++;
    this.firstRepeat ??= read;
  }

  /** `records` is null for a log. `keys` is a lower bound if `hasMoreKeys` is true. */
  get counts(): { records: number | null; keys: number; hasMoreKeys: boolean } {
    const records = this.unit === null ? null : this.#records;
    return { records, keys: this.#keys, hasMoreKeys: this.#hasOverflowed };
  }

  get summary(): string {
    const keys = `${this.#hasOverflowed ? 'more than ' : ''}${counted(this.#keys, 'key')}`;
    return this.unit === null
      ? `${keys} written or deleted`
      : `${counted(this.#records, this.unit)}, ${keys}`;
  }

  #countWrittenKeys(read: ReadCommand): void {
    const { args } = read;
    const command = dataCommandOf(args);
    if (command?.write !== true || !hasArity(command, args)) return;
    const [, to] = databasesOf(command.name.toUpperCase(), read);
    for (const { position, flags } of keyReferences(command, args))
      if (!flags.includes('RO')) this.#add(to, args[position] ?? '');
  }

  /** Returns whether the key is new. */
  #add(database: number, key: string): boolean {
    const first = finish(absorb(database, key));
    const second = fnv1a(key) || 1;
    const at = this.#positionOf(first, second);
    if (this.#hashes[at + 1] !== 0) return false;
    this.#hasOverflowed = this.#keys === this.#keysMax;
    if (this.#hasOverflowed) return true;
    this.#put(at, first, second);
    if (2 * ++this.#keys > LOAD_FACTOR_MAX * this.#hashes.length) this.#grow();
    return true;
  }

  #put(at: number, first: number, second: number): void {
    this.#hashes[at] = first;
    this.#hashes[at + 1] = second;
  }

  #grow(): void {
    const old = this.#hashes;
    this.#hashes = new Int32Array(2 * old.length);
    for (let at = 0; at < old.length; at += 2) {
      const first = old[at] ?? 0;
      const second = old[at + 1] ?? 0;
      if (second !== 0) this.#put(this.#positionOf(first, second), first, second);
    }
  }

  #positionOf(first: number, second: number): number {
    const hashes = this.#hashes;
    const mask = hashes.length - 1;
    let at = (first << 1) & mask;
    while (hashes[at + 1] !== 0 && (hashes[at] !== first || hashes[at + 1] !== second)) at = (at + 2) & mask;
    return at;
  }
}
