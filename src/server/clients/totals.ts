/**
 * Sums over all connections, for INFO. A call reads only the connections that have been active since the
 * previous one, so idle clients, subscribers and blocked clients cost nothing.
 */
import type { ClientConnection, ClientTotals } from '../commands/context.ts';

export interface Counted
  extends Pick<
    ClientConnection,
    'blocked' | 'subscriptionCount' | 'watchedKeys' | 'queuedBytes' | 'inputBytes' | 'outputBytes'
  > {
  /** Whether its figures may change without a call of {@link Totals.changed}. */
  readonly isBusy: boolean;
  /**
   * The figures that are part of the sums; `null` if it has to be read again. Only {@link Totals} sets it.
   */
  counted: Figures | null;
}

export type Figures = Omit<ClientTotals, 'inputMax' | 'outputMax'>;
type Mutable<T> = { -readonly [Name in keyof T]: T[Name] };

/** The figures of most connections, and of new and closed ones. */
export const NO_FIGURES: Figures = { blocked: 0, subscribers: 0, watchers: 0, watchedKeys: 0, bytes: 0 };

export class Totals {
  readonly #changed = new Set<Counted>();
  /** The sums over all other connections. */
  readonly #sums: Mutable<Figures> = { ...NO_FIGURES };

  /** Call when a connection receives a request or a reply. */
  changed(connection: Counted): void {
    if (connection.counted === null) return;
    add(this.#sums, connection.counted, -1);
    connection.counted = null;
    this.#changed.add(connection);
  }

  /** Call when a connection has closed. Later calls of {@link changed} ignore it. */
  delete(connection: Counted): void {
    this.changed(connection);
    this.#changed.delete(connection);
  }

  read(): ClientTotals {
    const totals = { ...this.#sums, inputMax: 0, outputMax: 0 };
    for (const connection of this.#changed) {
      const { inputBytes, outputBytes } = connection;
      const figures = figuresOf(connection);
      add(totals, figures, 1);
      totals.inputMax = Math.max(totals.inputMax, inputBytes);
      totals.outputMax = Math.max(totals.outputMax, outputBytes);
      if (connection.isBusy || inputBytes > 0 || outputBytes > 0) continue;
      add(this.#sums, figures, 1);
      connection.counted = figures;
      this.#changed.delete(connection);
    }
    return totals;
  }
}

function figuresOf(connection: Counted): Figures {
  const { blocked, subscriptionCount, watchedKeys } = connection;
  const bytes = connection.inputBytes + connection.outputBytes + connection.queuedBytes;
  if (!blocked && subscriptionCount + watchedKeys + bytes === 0) return NO_FIGURES;
  return {
    blocked: Number(blocked),
    subscribers: Math.sign(subscriptionCount),
    watchers: Math.sign(watchedKeys),
    watchedKeys,
    bytes,
  };
}

function add(sums: Mutable<Figures>, figures: Figures, sign: 1 | -1): void {
  sums.blocked += sign * figures.blocked;
  sums.subscribers += sign * figures.subscribers;
  sums.watchers += sign * figures.watchers;
  sums.watchedKeys += sign * figures.watchedKeys;
  sums.bytes += sign * figures.bytes;
}
