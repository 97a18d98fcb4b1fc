/**
 * Clients that wait at a proxy for a key of another shard. The proxy keeps questions about these keys open
 * there, and lets its clients try again when a key has changed. So no element is taken for a client that is
 * gone.
 */
import { keySlot } from '../../store/slots/slot.ts';
import type { Neighbours } from './neighbours.ts';
import { Occasion, orNull, type ShardNode, sleep } from './node.ts';
import type { Question } from './questions.ts';

/** A question is answered after this time in any case, and its clients try again. */
const OPEN_MS = 5000;
/** Each question takes a connection. The last one is short, so that new keys soon get into one. */
const QUESTIONS_MAX = 8;
const SHORT_MS = 20;
const RETRY_MS = 100;
/** The version of a key whose slot is elsewhere. */
const UNKNOWN = -1;

interface Followed {
  readonly key: string;
  readonly database: number;
  known: number;
  triedAt: number;
}

/** The keys of one shard that are in no question, and the number of questions there. */
interface Lane {
  readonly keys: Followed[];
  open: number;
}

export class RemoteKeys {
  readonly #node: ShardNode;
  readonly #neighbours: Neighbours;
  readonly #lanes = new Map<string, Lane>();
  /** By database and key: those that this node follows, and those that other nodes wait for. */
  readonly #followed = new Set<string>();
  readonly #awaited = new Map<string, Set<Occasion>>();
  #endWatch: (() => void) | null = null;

  constructor(node: ShardNode, neighbours: Neighbours) {
    this.#node = node;
    this.#neighbours = neighbours;
  }

  /** Follows a key of another shard for as long as clients wait for it here. */
  follow(key: string, database: number): void {
    if (this.#followed.has(nameOf(key, database))) return;
    this.#followed.add(nameOf(key, database));
    this.#queue([{ key, database, known: UNKNOWN, triedAt: 0 }]);
  }

  #queue(keys: readonly Followed[]): void {
    const { engine, store, onFatal } = this.#node;
    for (const followed of keys) {
      const { key, database } = followed;
      const slot = keySlot(key);
      if (!engine.blocked.has(key, database) || store.shard.owns(slot)) {
        this.#followed.delete(nameOf(key, database));
        continue;
      }
      const shard = this.#neighbours.ownerOf(slot);
      const lane = this.#lanes.get(shard) ?? { keys: [], open: 0 };
      this.#lanes.set(shard, lane);
      lane.keys.push(followed);
    }
    for (const [shard, lane] of this.#lanes)
      if (lane.keys.length > 0 && lane.open < QUESTIONS_MAX) this.#ask(shard, lane).catch(onFatal);
  }

  async #ask(shard: string, lane: Lane): Promise<void> {
    const { engine, clock } = this.#node;
    const asked = lane.keys.splice(0);
    const ms = ++lane.open < QUESTIONS_MAX ? OPEN_MS : SHORT_MS;
    const keys = asked.map(({ key, database, known }) => [key, database, known] as const);
    const answer = await orNull(this.#neighbours.ask(shard, { type: 'versions', keys, ms }));
    const now = clock.monotonic();
    asked.forEach((followed, at) => {
      const version = answer?.result[at] ?? UNKNOWN;
      if (version !== UNKNOWN && (version !== followed.known || now - followed.triedAt >= OPEN_MS)) {
        followed.triedAt = now;
        engine.blocked.look(followed.key, followed.database);
      }
      followed.known = version;
    });
    if (asked.some(({ known }) => known === UNKNOWN)) await sleep(this.#node, RETRY_MS);
    lane.open--;
    this.#queue(asked);
  }

  async answer({ keys, ms }: Question<'versions'>): Promise<number[]> {
    const { store, clock, engine } = this.#node;
    const versions = (): number[] =>
      keys.map(([key, database]) =>
        store.shard.owns(keySlot(key)) ? store.version(key, store.time, database) : UNKNOWN,
      );
    const before = versions();
    if (keys.some(([, , known], at) => known === UNKNOWN || known !== before[at])) return before;
    const occasion = new Occasion(clock);
    const names = keys.map(([key, database]) => nameOf(key, database));
    for (const name of names)
      this.#awaited.set(name, (this.#awaited.get(name) ?? new Set<Occasion>()).add(occasion));
    const wake = (occasions: Set<Occasion> | undefined): void => occasions?.forEach((each) => each.come());
    const wakeAll = (): void => this.#awaited.forEach(wake);
    this.#endWatch ??= engine.events.watch({
      changed: (key, _entry, database) => wake(this.#awaited.get(nameOf(key, database))),
      cleared: wakeAll,
      swapped: wakeAll,
      restored: wakeAll,
    });
    await occasion.next(Math.min(ms, OPEN_MS));
    for (const name of names) {
      const occasions = this.#awaited.get(name);
      occasions?.delete(occasion);
      if (occasions?.size === 0) this.#awaited.delete(name);
    }
    if (this.#awaited.size === 0) this.#endWatch = (this.#endWatch?.(), null);
    return versions();
  }
}

function nameOf(key: string, database: number): string {
  return `${database} ${key}`;
}
