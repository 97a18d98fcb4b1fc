/**
 * Passes many small items through asynchronous steps. A promise for each item and step would cost more than
 * parsing the item, so the items that need no waiting form a *run*, which is iterated synchronously.
 */

/** A run may be lazy, so it must be read to its end before the next one is requested. */
export type Runs<Item> = AsyncIterable<Iterable<Item>> | Iterable<Iterable<Item>>;

/** Replaces each item by the items that `convert` returns for it, when the item is read. */
export async function* flatMapRuns<From, To>(
  runs: Runs<From>,
  convert: (item: From) => Iterable<To>,
): AsyncGenerator<Iterable<To>> {
  for await (const run of runs) yield flatMap(run, convert);
}

function* flatMap<From, To>(run: Iterable<From>, convert: (item: From) => Iterable<To>): Generator<To> {
  for (const item of run) for (const each of convert(item)) yield each;
}
