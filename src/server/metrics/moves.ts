/** Counts the moves of slots to this shard. The shard's own history keeps only the last ones. */
import type { EndedMove, ShardState } from '../../store/slots/state.ts';

export class MoveCounts {
  readonly byOutcome: Record<EndedMove['outcome'], number> = { done: 0, cancelled: 0, failed: 0 };
  /** Bytes of the moves that are done. */
  bytes = 0;
  /** The pause of the last handover in the history, also of one before the start. */
  pauseMs: number | undefined;
  readonly #since: number;
  #known: ReadonlySet<string> = new Set();

  /** `since`: ms since 1970. Earlier moves are not counted, though a node that starts applies them again. */
  constructor(since: number) {
    this.#since = since;
  }

  /** Call whenever the history may have changed. */
  look(state: Pick<ShardState, 'name' | 'history'> | null): void {
    const ended = state?.history.filter(({ move }) => move.to === state.name) ?? [];
    for (const { move, outcome, bytes, pauseMs, endedAt } of ended) {
      if (outcome === 'done') this.pauseMs = pauseMs;
      if (this.#known.has(move.id) || endedAt < this.#since) continue;
      this.byOutcome[outcome]++;
      if (outcome === 'done') this.bytes += bytes;
    }
    this.#known = new Set(ended.map(({ move }) => move.id));
  }
}
