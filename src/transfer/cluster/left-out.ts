/**
 * Records the keys of which --lossy has left something out, so that a cutover accepts no other difference.
 */
import { hash } from 'node:crypto';
import { LEFT_OUT, positionOf, type TransferStatus } from './copier.ts';

/** A comparison ends after as many differences. */
const KEYS_MAX = 1000;
const HASH_CHARACTERS = 8;

/** The name of a key in any database, or null for the function libraries. */
export type Subject = string | null;

export class LeftOutKeys {
  /** Hashes, because a position has a limited size and only printable characters. */
  readonly #hashes: Set<string>;

  constructor(...states: readonly (TransferStatus | null)[]) {
    // The position is empty if release 0.6.0 has written it.
    const texts = states.map((status) => (status && positionOf(status, LEFT_OUT)) || '[]');
    this.#hashes = new Set(texts.flatMap((text) => JSON.parse(text) as string[]));
  }

  get text(): string {
    return JSON.stringify([...this.#hashes]);
  }

  has(subject: Subject): boolean {
    return this.#hashes.has(hashOf(subject));
  }

  /** Returns whether the record has changed. */
  add(subjects: readonly Subject[]): boolean {
    const { size } = this.#hashes;
    for (const subject of subjects) if (this.#hashes.size < KEYS_MAX) this.#hashes.add(hashOf(subject));
    return this.#hashes.size > size;
  }
}

function hashOf(subject: Subject): string {
  return subject === null ? '' : hash('sha256', subject, 'base64').slice(0, HASH_CHARACTERS);
}
