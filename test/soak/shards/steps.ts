/** The steps of a migration, as recorded in the log of its target (`to`) or its source (`from`). */
import type { ShardState } from '../../../src/store/slots/state.ts';

export type Step =
  'opened' | 'begun' | 'offered' | 'copying' | 'closing' | 'released' | 'accepted' | 'ended' | 'sweeping';

export const STEPS: Readonly<
  Record<Step, { readonly side: 'from' | 'to'; isReached(state: ShardState): boolean }>
> = {
  opened: { side: 'to', isReached: ({ arrivals }) => arrivals.length > 0 },
  begun: { side: 'to', isReached: ({ arrivals }) => arrivals[0]?.phase === 'copying' },
  offered: { side: 'from', isReached: ({ departure }) => departure !== null },
  copying: { side: 'to', isReached: ({ arrivals }) => (arrivals[0]?.position.chunks ?? 0) > 0 },
  closing: { side: 'to', isReached: ({ arrivals }) => arrivals[0]?.phase === 'closing' },
  released: { side: 'from', isReached: ({ departure }) => (departure?.epoch ?? 0) > 0 },
  accepted: { side: 'to', isReached: ({ arrivals }) => arrivals[0]?.phase === 'accepted' },
  ended: { side: 'from', isReached: ({ sweep }) => sweep !== null },
  sweeping: { side: 'from', isReached: ({ sweep }) => (sweep?.cursor.bucket ?? 0) > 0 },
};

/** Name of the file that keeps a node frozen for as long as it exists: see `trap.ts`. */
export const CAUGHT = 'caught';
