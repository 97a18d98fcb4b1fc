/** Handles the RPCs that `owners.ts` sends to this shard. */
import { keySlot, slotOfPrefix } from '../../store/slots/slot.ts';
import { ERRORS, errorText } from '../errors.ts';
import { HttpError } from '../http/errors.ts';
import type { KeyRpcResponse, KeyRpcRequest, PagePart, ShardResult } from '../shards/key-rpc.ts';
import { readIndexRound, ShardError } from '../shards/node.ts';
import type { Shards } from '../shards/shards.ts';
import { eventIdOf, logPositionOf, partOfEventId } from '../watch/event-id.ts';
import type { Wanted } from '../watch/key-order.ts';
import { Watcher } from '../watch/watcher.ts';
import { findKeyOfCursor } from './cursor.ts';
import { scanKeys } from './key-scan.ts';
import { bytesOfItem, partOfPage, wantedFor } from './list.ts';
import { awaitExpiry, keyForShard } from './read-key.ts';
import { requireReadableStore, type ApiServices } from './route.ts';

/** Longest wait for a locked slot. The caller then retries, instead of taking this node for frozen. */
const LOCKED_MS_MAX = 1000;

/** Rejects with a {@link ShardError}. */
export async function handleKeyRpc(
  shards: Shards,
  services: ApiServices,
  rpc: KeyRpcRequest,
): Promise<KeyRpcResponse> {
  if (!rpc.isStale) await readIndexRound(shards.node, rpc.needsRound ? 'round' : 'lease');
  try {
    return await handleRpc(shards, services, rpc);
  } catch (error) {
    if (!(error instanceof HttpError)) throw error;
    // This code makes the caller try another node.
    throw new ShardError(`${error.statusCode === 503 ? 'CLUSTERDOWN' : error.code} ${error.message}`);
  }
}

async function handleRpc(shards: Shards, services: ApiServices, rpc: KeyRpcRequest): Promise<KeyRpcResponse> {
  const { store, history, clusterId, streams, longResponses } = services;
  const { database } = rpc;
  const needServing = (): void => {
    requireReadableStore(services);
    if (shards.mayBeStale) throw HttpError.of(errorText(ERRORS.shardRestored));
  };
  const share = <Found>(find: () => Found): ShardResult<Found> => {
    needServing();
    return { slots: store.shard.slots, found: find() };
  };
  const positionAfter = (id: string, previous: boolean): number | null => {
    const moment = logPositionOf(clusterId, id);
    const position = moment && history.positionAfter(moment);
    return position === null || history.isLost(position, database, previous) ? null : position;
  };
  /** Waits for the transactions that may have been acknowledged already. `slot`: null for all slots. */
  const awaitUnlocked = async (slot: number | null): Promise<void> => {
    const error = rpc.isStale ? null : await services.awaitUnlocked(slot, LOCKED_MS_MAX);
    if (error !== null) throw new ShardError(error);
  };
  const order = services.orderOf(database);
  /** `find` returns null while the keys that it needs are not sorted. */
  const inOrder = async <Found>(
    find: () => ShardResult<Found> | null,
    wanted?: Wanted,
  ): Promise<ShardResult<Found> | 'sorting'> => {
    const result = await longResponses.turns.run(find);
    if (result !== null) return result;
    await order.buildWithTimeout(wanted);
    return (await longResponses.turns.run(find)) ?? 'sorting';
  };

  switch (rpc.type) {
    case 'key': {
      const { engine } = shards.node;
      await awaitExpiry(store, engine.now(), rpc.key, database);
      await awaitUnlocked(keySlot(rpc.key));
      const { slots, found } = await longResponses.turns.run(() =>
        share(() => keyForShard(store, engine.activity, rpc)),
      );
      return {
        result: { slots, found: found.facts, withheldBytes: found.withheldBytes ?? 0 },
        bytes: found.bytes,
      };
    }
    case 'scan':
      await awaitUnlocked(slotOfPrefix(rpc.query.prefix));
      return {
        result: await scanKeys(shards.node, rpc, (slice) =>
          longResponses.turns.runSlice((hasTime) => share(() => slice(hasTime))),
        ),
      };
    case 'cursor':
      return {
        result: await inOrder(() => (order.isBuilt ? share(() => findKeyOfCursor(rpc.cursor, order)) : null)),
      };
    case 'page': {
      history.markUsed('listing');
      await awaitUnlocked(slotOfPrefix(rpc.prefix));
      const find = (): ShardResult<PagePart> | null => {
        const { slots, found } = share(() => partOfPage(services, rpc));
        if (found === null) return null;
        const bytes = found.items.reduce((sum, item) => sum + bytesOfItem(item), 0);
        if (bytes <= (rpc.bytesMax ?? Infinity)) return { slots, found };
        return { slots, found: { ...found, items: [] }, withheldBytes: bytes };
      };
      return { result: await inOrder(find, wantedFor(rpc, rpc.limit)) };
    }
    case 'moment': {
      const { after, exact, prefix, previous = false } = rpc;
      if (after === null) await awaitUnlocked(exact ? keySlot(prefix) : slotOfPrefix(prefix));
      history.markUsed('watch');
      if (previous) history.wantPrevious();
      const find = (): string | null => {
        if (after === null) return eventIdOf(clusterId, store.appliedIndex);
        const own = partOfEventId(clusterId, after);
        const position = own === undefined ? null : positionAfter(own, previous);
        // A watcher that spans several shards has to start again from a `reset` event when one of them is
        // flushed.
        return position === null || (!exact && history.isFlushed(position, database)) ? null : (own ?? null);
      };
      return { result: share(find) };
    }
    case 'events': {
      needServing();
      const { prefix, exact, previous = false, place, waits } = rpc;
      const position = positionAfter(place.eventId, previous);
      if (position === null) return { result: null };
      const interest = { database, prefix, exact, previous, mayRead: () => true };
      const watcher = Watcher.resumed(services, interest, position, place.unsent);
      return (await streams.excerpt(watcher, waits ? prefix : null)) ?? { result: null };
    }
  }
}
