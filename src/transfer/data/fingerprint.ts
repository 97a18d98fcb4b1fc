/**
 * Hashes what a key holds, the same for every server although their dumps differ. Leaves out what even
 * Redis's replicas do not keep exactly: idle consumers, delivery counts and times, and the lag of groups.
 * Also leaves out the IDs of idempotent producers, which servers forget at different times.
 *
 * Two servers are never read at the same instant. So whatever expires up to a *horizon*, a time shortly after
 * the reads, counts as expired on both.
 */
import { createHash, hash, randomUUID } from 'node:crypto';
import { clampFieldExpiry, piecesOf, type ProducerLimits, type ValuePiece } from '../../formats/pieces.ts';
import { decode } from '../../formats/rdb/values.ts';
import { dumpOf } from '../../store/rdb/dump.ts';
import { isSketch, mergeInto, newRegisters } from '../../store/types/hyperloglog.ts';
import { typeOf, type Value } from '../../store/types/value.ts';
import { KeyChanged, PAGE_BYTES } from './key-reader.ts';
import type { StoredKey } from './stored-keys.ts';

/** The 32-bit words of an element's hash that are summed. */
const SUM_WORDS = 4;

export interface Fingerprint {
  readonly type: string;
  readonly hash: string;
  /** Infinity without a TTL. */
  readonly expiresAt: number;
  readonly toleranceMs: number;
  /** Whether the key expires up to the horizon. */
  readonly isExpiring: boolean;
  /** The first time after the horizon at which the key or one of its fields expires. */
  readonly nextExpiry: number;
  readonly limits: ProducerLimits | null;
}

/** Returns undefined if the value has no elements at the horizon. */
export async function fingerprintOf(stored: StoredKey, horizon: number): Promise<Fingerprint | undefined> {
  const { key, content, toleranceMs, limits } = stored;
  const digest = new Digest(horizon);
  let type = 'unknown';
  if (typeof content === 'string') {
    const decoded = decode(key, Buffer.from(content, 'latin1'));
    if (decoded.kind === 'value') {
      type = typeOf(decoded.value);
      digest.addValue(decoded.value, content);
    } else if (decoded.kind !== 'empty') digest.addBytes(content);
  } else {
    type = content.type;
    try {
      for await (const piece of content.pieces()) digest.add(piece);
    } catch (error) {
      if (!(error instanceof KeyChanged)) throw error;
      // A part of a value is equal to nothing.
      digest.addBytes(randomUUID());
    }
  }
  if (digest.isEmpty) return undefined;
  const expiresAt = stored.expiresAt ?? Infinity;
  const isExpiring = expiresAt <= horizon;
  const nextExpiry = Math.min(digest.nextExpiry, isExpiring ? Infinity : expiresAt);
  return { type, hash: digest.end(), expiresAt, toleranceMs, isExpiring, nextExpiry, limits };
}

/** Returns the `hash` that a fingerprint of the value has. */
export function contentHashOf(value: Value, horizon: number): string {
  const digest = new Digest(horizon);
  digest.addValue(value, randomUUID());
  return digest.end();
}

/** Returns how two fingerprints differ; null if they are equal. `names`: those of their servers. */
export function differenceOf(
  a: Fingerprint | undefined,
  b: Fingerprint | undefined,
  names: readonly [string, string] = ['', ''],
): string | null {
  if ((a?.isExpiring ?? true) && (b?.isExpiring ?? true)) return null;
  if (a === undefined || b === undefined) return `is missing in ${names[a === undefined ? 0 : 1]}`;
  if (a.type !== b.type) return `is a ${a.type} in ${names[0]}, and a ${b.type} in ${names[1]}`;
  if (a.hash !== b.hash) return 'has different values';
  if (
    a.limits &&
    b.limits &&
    (a.limits.seconds !== b.limits.seconds || a.limits.sizeMax !== b.limits.sizeMax)
  )
    return 'has different XCFGSET settings';
  const gapMs = a.expiresAt === b.expiresAt ? 0 : Math.abs(a.expiresAt - b.expiresAt);
  return gapMs > Math.max(a.toleranceMs, b.toleranceMs) ? 'has different expiry times' : null;
}

class Digest {
  isEmpty = true;
  nextExpiry = Infinity;
  readonly #horizon: number;
  readonly #ordered = createHash('sha256');
  /** The sum of the hashes of elements that have no order. */
  readonly #sum = new Uint32Array(SUM_WORDS);

  constructor(horizon: number) {
    this.#horizon = horizon;
  }

  /** `otherwise`: stands for a value that has neither pieces nor a dump. */
  addValue(value: Value, otherwise: string): void {
    const pieces = piecesOf(value);
    if (pieces === null) this.addBytes(dumpOf(value, 0) ?? otherwise);
    else for (const piece of pieces) this.add(piece);
  }

  add(piece: ValuePiece): void {
    switch (piece.kind) {
      case 'string':
        return this.addBytes(
          piece.isFirst && piece.text.length < PAGE_BYTES ? comparableText(piece.text) : piece.text,
        );
      case 'bloom':
        return this.addBytes(piece.bytes);
      case 'list':
        return this.#addAll(piece.elements);
      case 'set':
        for (const name of piece.elements) this.#addUnordered(name);
        return;
      case 'zset':
        for (const { name, score } of piece.members) this.#addAll([`${score} ${name}`]);
        return;
      case 'hash':
        for (const { name, value, expiresAt } of piece.fields) {
          if (expiresAt !== null && expiresAt <= this.#horizon) continue;
          this.nextExpiry = Math.min(this.nextExpiry, expiresAt ?? Infinity);
          this.#addUnordered(`${expiresAt && clampFieldExpiry(expiresAt)} ${name.length} ${name}${value}`);
        }
        return;
      case 'stream':
        this.#addAll([piece.metadata.lastId, String(piece.metadata.groups.length)]);
        for (const { name, lastId, pending } of piece.metadata.groups) {
          this.#addAll([name, lastId, String(pending.length)]);
          for (const text of pending.map(({ id, consumer }) => id + consumer).sort()) this.#addAll([text]);
        }
        return;
      case 'entries':
        for (const { id, fields, values } of piece.entries)
          this.#addAll([`${id}${fields.length}`, ...fields, ...values]);
    }
  }

  addBytes(text: string): void {
    this.isEmpty = false;
    this.#ordered.update(text, 'latin1');
  }

  end(): string {
    return this.#ordered.update(this.#sum.join()).digest('base64');
  }

  #addAll(texts: readonly string[]): void {
    for (const text of texts) this.addBytes(`${text.length} ${text}`);
  }

  #addUnordered(text: string): void {
    this.isEmpty = false;
    const hex = hash('sha256', text);
    for (let at = 0; at < SUM_WORDS; at++)
      this.#sum[at] = (this.#sum[at] ?? 0) + Number.parseInt(hex.slice(8 * at, 8 * at + 8), 16);
  }
}

/** A HyperLogLog has two encodings, and Redis caches its count in it. */
function comparableText(text: string): string {
  const registers = isSketch(text) ? newRegisters() : null;
  return registers !== null && mergeInto(registers, text)
    ? Buffer.from(registers.buffer).toString('latin1')
    : text;
}
