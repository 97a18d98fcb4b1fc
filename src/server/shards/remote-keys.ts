/**
 * Clients that wait at a proxy for a key of another shard. The proxy keeps a question open there for each such
 * key, and lets its clients try again when the key has changed. So no element is taken for a client that is gone.
 */
import { keySlot } from '../../store/slots/slot.ts';
import type { Neighbours } from './neighbours.ts';
import { Occasion, orNull, type ShardNode, sleep } from './node.ts';
import type { Question } from './questions.ts';

/** A question is answered after this time in any case, and a client tries again. */
const OPEN_MS = 5000;
const RETRY_MS = 100;
/** The version of a key whose slot is elsewhere. */
const UNKNOWN = -1;

export class RemoteKeys {
  readonly #node: ShardNode;
  readonly #neighbours: Neighbours;
  /** By database and key: those that this node follows, and those that other nodes wait for. */
  readonly #followed = new Set<string>();
  readonly #awaited = new Map<string, Occasion>();
  #endWatch: (() => void) | null = null;

  constructor(node: ShardNode, neighbours: Neighbours) {
    this.#node = node;
    this.#neighbours = neighbours;
  }

  /** Follows a key of another shard for as long as clients wait for it here. */
  follow(key: string, database: number): void {
    const name = `${database} ${key}`;
    if (this.#followed.has(name)) return;
    this.#followed.add(name);
    this.#follow(key, database)
      .finally(() => this.#followed.delete(name))
      .catch(this.#node.onFatal);
  }

  async #follow(key: string, database: number): Promise<void> {
    const { engine, store } = this.#node;
    const slot = keySlot(key);
    for (let known = UNKNOWN; engine.blocked.has(key, database) && !store.shard.owns(slot); ) {
      const question = { type: 'version', database, key, known } as const;
      const answer = await orNull(this.#neighbours.ask(this.#neighbours.ownerOf(slot), question));
      known = answer?.result ?? UNKNOWN;
      if (known === UNKNOWN) await sleep(this.#node, RETRY_MS);
      else engine.blocked.look(key, database);
    }
  }

  async answer({ key, database, known }: Question<'version'>): Promise<number> {
    const { store, clock, engine } = this.#node;
    const versionNow = (): number =>
      store.shard.owns(keySlot(key)) ? store.version(key, store.time, database) : UNKNOWN;
    if (versionNow() !== known || known === UNKNOWN) return versionNow();
    const name = `${database} ${key}`;
    const occasion = this.#awaited.get(name) ?? new Occasion(clock);
    this.#awaited.set(name, occasion);
    const wakeAll = (): void => this.#awaited.forEach((each) => each.come());
    this.#endWatch ??= engine.events.watch({
      changed: (changed, _entry, where) => this.#awaited.get(`${where} ${changed}`)?.come(),
      cleared: wakeAll,
      swapped: wakeAll,
      restored: wakeAll,
    });
    await occasion.next(OPEN_MS);
    if (!occasion.isAwaited) this.#awaited.delete(name);
    if (this.#awaited.size === 0) this.#endWatch = (this.#endWatch?.(), null);
    return versionNow();
  }
}
