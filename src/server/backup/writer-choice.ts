/**
 * Chooses the one node that writes to a target. The nodes agree through the target itself, not through the
 * cluster: so any of them may have `--backup-to`, and targets may be shared or not.
 *
 * The writer renews its note in every round. Another node claims the note when it has seen no change for some
 * rounds, by its own clock, and is the writer if the note is still its own a round later. Two writers for a
 * moment do no harm: their files overlap and agree.
 */
import type { WriterNote } from '../../backup/archive.ts';

/** Rounds of the writer without a new note after which a follower takes over. */
const SILENT_ROUNDS = 3;
/** A leader waits so many rounds longer, because a follower has more time to spare. */
const LEADER_ROUNDS = 2;

export class WriterChoice {
  readonly #self: string;
  readonly #everyMs: number;
  #seen: string | null = null;
  #seenAt = 0;

  constructor(self: string, everyMs: number) {
    this.#self = self;
    this.#everyMs = everyMs;
  }

  /** Returns what this node does in this round. `now`: the monotonic clock. */
  choose(note: WriterNote | null, now: number, leading: boolean): 'write' | 'claim' | 'wait' {
    const text = JSON.stringify(note);
    if (text !== this.#seen) [this.#seen, this.#seenAt] = [text, now];
    if (note?.node === this.#self) return 'write';
    const patienceMs = SILENT_ROUNDS * (note?.everyMs ?? 0) + (leading ? LEADER_ROUNDS * this.#everyMs : 0);
    return now - this.#seenAt >= patienceMs ? 'claim' : 'wait';
  }
}
