/** `kvorum/keyv`: a storage adapter for Keyv 5 and 6. */
import { EventEmitter } from 'node:events';
import { type Bytes, open, Store, type StoreOptions, type View } from './index.ts';

/** Keeps the entries of Keyv under keys that begin with `keyv:`. Other keys of the store are left alone. */
export class KeyvKvorum extends EventEmitter {
  /** Keyv 5 offers `iterator()` only for dialects on a list of its own. */
  readonly opts: { dialect: string } = { dialect: 'redis' };
  /** Set by Keyv 5. Keyv 6 puts the namespace into the keys. */
  namespace: string | undefined;
  readonly #source: Store | string | StoreOptions;
  #opened: Promise<Store> | null = null;

  /** `source`: an open store, which stays yours to close, or the argument for `open` at the first use. */
  constructor(source: Store | string | StoreOptions) {
    super();
    this.#source = source;
  }

  async get<Value>(key: string): Promise<Value | undefined> {
    return (await this.#view()).get(key) as Value | undefined;
  }

  async has(key: string): Promise<boolean> {
    return (await this.#view()).has(key);
  }

  /** `ttl`: in milliseconds. */
  async set(key: string, value: string, ttl?: number): Promise<void> {
    const view = await this.#view();
    if (ttl !== undefined && ttl < 0) await view.delete(key);
    else await view.set(key, value, { ttl: ttl === Infinity ? 0 : ttl });
  }

  async delete(key: string): Promise<boolean> {
    return (await this.#view()).delete(key);
  }

  async clear(): Promise<void> {
    await (await this.#view()).clear();
  }

  async *iterator(): AsyncGenerator<[string, string], void> {
    yield* await this.#view();
  }

  /** Closes the store if the adapter has opened it. */
  async disconnect(): Promise<void> {
    await (await this.#opened)?.close();
  }

  async #view(): Promise<View<string, Bytes>> {
    // Escaped, so that the namespace `a` does not include `a:b`.
    const prefix = `keyv:${encodeURIComponent(this.namespace ?? '')}:`;
    if (this.#source instanceof Store) return this.#source.view({ prefix });
    this.#opened ??= open(this.#source).catch((error: unknown) => {
      // The directory may be free at the next call.
      this.#opened = null;
      throw error;
    });
    return (await this.#opened).view({ prefix });
  }
}
