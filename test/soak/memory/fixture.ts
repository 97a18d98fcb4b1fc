/** The keys that the time search runs requests on, and their restoration after a request has changed them. */
import type { CommandSpec } from '../../../src/store/command.ts';
import { numbered } from './cases.ts';
import { building, KEYSPACE, range, type Request, type Source, TAG } from './data.ts';
import type { Nodes } from './nodes.ts';
import { deleteResults, grantLease, PREPARE, RESET } from './search.ts';

export const BYSTANDER_KEY: string = `${TAG}bystander`;
const LARGE_KEY = `${TAG}large`;
/** Small enough for commands that take quadratic time. */
const MEDIUM_ELEMENTS = 500;
/** `building` appends 100 bytes to a string for each element, and this makes it 10. */
const STRING_SCALE = 0.1;
/** A source counts as unchanged while its size is within this share of the original. */
const SIZE_TOLERANCE = 0.05;

/** Returns a large and a medium source. Their keys do not depend on their size. */
export function sourcesOf(type: string, shape: Source['shape'], elements: number): Source[] {
  const scale = type === 'string' || type === 'bitmap' ? STRING_SCALE : 1;
  const large = { type, shape, key: LARGE_KEY, elements: Math.ceil(scale * elements) };
  const medium = { type, shape, key: `${TAG}medium`, elements: scale * MEDIUM_ELEMENTS };
  return type === KEYSPACE ? [large] : [large, medium];
}

const originalOf = (key: string): string => `${key}:original`;
const copyOf = (call: number): string => `${LARGE_KEY}:copy${call}`;

export class Fixture {
  readonly sources: readonly Source[];
  readonly #nodes: Nodes;
  #sizes: readonly number[] = [];
  #keys = 0;

  private constructor(nodes: Nodes, sources: readonly Source[]) {
    this.#nodes = nodes;
    this.sources = sources;
  }

  /** Replaces all data. */
  static async build(nodes: Nodes, sources: readonly Source[]): Promise<Fixture> {
    const fixture = new Fixture(nodes, sources);
    await fixture.#build();
    return fixture;
  }

  get #isKeyspace(): boolean {
    return this.sources[0]!.type === KEYSPACE;
  }

  /** Returns the sources that have been deleted, resized or given a TTL. */
  async changed(): Promise<Source[]> {
    const sizes = await this.#measure();
    const isChanged = (at: number): boolean =>
      !(Math.abs(sizes[at]! - this.#sizes[at]!) <= SIZE_TOLERANCE * this.#sizes[at]!);
    return this.sources.filter((_, at) => isChanged(at));
  }

  /** Undoes the effects of a command, as far as they matter to the time of others. */
  async restoreAfter({ flags, group }: CommandSpec): Promise<void> {
    if (flags.includes('readonly')) return;
    const nodes = this.#nodes;
    if (group === 'scripting' || flags.includes('admin')) await nodes.call([...RESET.slice(1), ...PREPARE]);
    const changed = await this.changed();
    if (this.#isKeyspace) return changed.length > 0 ? this.#build() : undefined;
    for (const { key } of changed) {
      const [copied] = await nodes.call([['COPY', originalOf(key), key, 'REPLACE']]);
      if (copied !== 1) return this.#build();
    }
    if ((await this.#countKeys()) !== this.#keys) await deleteResults(nodes);
  }

  /** Returns the calls of a request that uses up the large source. Each gets a copy of its own. */
  async onCopies(args: Request, calls: number): Promise<Request[]> {
    for (let call = 1; call < calls; call++)
      await this.#nodes.call([['COPY', originalOf(LARGE_KEY), copyOf(call), 'REPLACE']]);
    return range(calls, (call) =>
      numbered(args, call).map((arg) => (arg === LARGE_KEY && call > 0 ? copyOf(call) : arg)),
    );
  }

  async deleteCopies(calls: number): Promise<void> {
    await this.#nodes.call([['DEL', ...range(calls, copyOf)]]);
  }

  async #build(): Promise<void> {
    const nodes = this.#nodes;
    await nodes.call([...RESET, ...PREPARE, ['SET', BYSTANDER_KEY, '1']]);
    await grantLease(nodes);
    for (const source of this.sources) {
      for (const requests of building(source)) {
        const { error } = await nodes.send(requests);
        if (error?.startsWith('-OOM') === true)
          throw new Error(`the sources do not fit; raise --memory or lower --elements: ${error}`);
      }
      if (!this.#isKeyspace) await nodes.call([['COPY', source.key, originalOf(source.key)]]);
    }
    this.#sizes = await this.#measure();
    this.#keys = await this.#countKeys();
  }

  async #measure(): Promise<number[]> {
    if (this.#isKeyspace) return [await this.#countKeys()];
    const replies = await this.#nodes.call(
      this.sources.flatMap(({ key }) => [
        ['PTTL', key],
        ['MEMORY', 'USAGE', key],
      ]),
    );
    return this.sources.map((_, at) => (replies[2 * at] === -1 ? Number(replies[2 * at + 1]) : 0));
  }

  async #countKeys(): Promise<number> {
    return Number((await this.#nodes.call([['DBSIZE']]))[0]);
  }
}
