/**
 * Elects the one node that writes to a backup target. The nodes coordinate through the target itself rather
 * than through Raft, so any of them may have `--backup-to`, with shared or separate targets.
 *
 * The writer renews its note, a lease file in the archive, in every round. Another node claims the note when
 * it has seen no change for several rounds on its own clock, and becomes the writer if the note still names
 * it one round later. Briefly having two writers is harmless: their files overlap but are consistent.
 * A failed writer is replaced within seven rounds.
 */
import type { WriterStatus } from '../../backup/archive.ts';

/** A follower takes over when the writer has not renewed its note for this many of the writer's rounds. */
const SILENT_ROUNDS = 3;
/** The leader waits this many rounds longer, because a follower has more spare capacity. */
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

  /** Returns this node's action for this round. `now` is the monotonic time. */
  choose(note: WriterStatus | null, now: number, leading: boolean): 'write' | 'claim' | 'wait' {
    const text = JSON.stringify(note);
    if (text !== this.#seen) [this.#seen, this.#seenAt] = [text, now];
    if (note?.node === this.#self) return 'write';
    const timeoutMs = SILENT_ROUNDS * (note?.everyMs ?? 0) + (leading ? LEADER_ROUNDS * this.#everyMs : 0);
    return now - this.#seenAt >= timeoutMs ? 'claim' : 'wait';
  }
}
