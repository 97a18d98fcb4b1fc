import { expect, test } from 'vitest';
import type { StateMachine } from '../../../store/state-machine.ts';
import { ATTEMPT, change, MOVE, Moving } from '../../../store/testing/moving.ts';
import { REPLIED } from '../../engine/outcome.ts';
import type { CommandRequest, Lane, Request } from '../../engine/request.ts';
import { StoreEvents } from '../../engine/store-events.ts';
import { Router } from '../../routing/router.ts';
import { ChunkSource } from './chunk-source.ts';
import type { ShardNode } from '../node.ts';

const CHUNK_BYTES = 200;

/** Returns a source whose node treats its store as fully up to date. */
function sourceOf(store: StateMachine): ChunkSource {
  // The only requests are ReadIndex rounds, which complete immediately.
  const submit = (_lane: Lane, request: Request): void => request.client.complete(request, REPLIED);
  const engine = { events: new StoreEvents(store), pendingBytes: 0, now: () => 0, submit };
  const node = { store, engine, clusterId: 'a', newId: () => 'node', chunkBytes: CHUNK_BYTES };
  return new ChunkSource(node as unknown as ShardNode, () => false);
}

test('a migration restarts its copy if an outdated target requests changes that the source has discarded', async () => {
  const move = new Moving({}, CHUNK_BYTES);
  move.catchUp();
  const position = move.position!;
  move.from.run('set', 'key', 'value');
  move.catchUp();
  change(move.from, { type: 'copied', of: ATTEMPT, change: move.position!.change });
  const rpc = { type: 'chunk', of: ATTEMPT, move: MOVE, position, releaseBytes: null } as const;
  expect((await sourceOf(move.from.store).respond(rpc)).result.outcome).toBe('again');
});

test('a lagging source node never overwrites a copied change with an older value', async () => {
  const keys = Array.from({ length: 12 }, (_, at) => `key${at}`);
  const move = new Moving(Object.fromEntries(keys.map((key) => [key, 'old'])), CHUNK_BYTES);
  const store = move.from.follower();
  const behind = sourceOf(store);
  for (const key of keys) move.from.run('set', key, 'new');
  // The leader serves the changes, and the lagging node gets the requests that continue the key scan.
  for (let position = move.position!; position.cursor !== null; position = move.position!) {
    const rpc = { type: 'chunk', of: ATTEMPT, move: MOVE, position, releaseBytes: null } as const;
    const response = position.chunks % 4 === 0 ? await behind.respond(rpc) : null;
    move.take(
      response?.result.outcome === 'chunk' ? Buffer.from(response.bytes).toString('latin1') : move.read(),
    );
  }
  move.finish();
  expect(keys.map((key) => move.to.run('get', key))).toEqual(keys.map(() => 'new'));
});

test.each([
  { isOpen: false, afterMs: 0, releases: true },
  { isOpen: true, afterMs: 999, releases: false },
  { isOpen: true, afterMs: 1000, releases: true },
])(
  'the source delays the release of slots by up to a second while pipelines are open: %o',
  async ({ isOpen, afterMs, releases }) => {
    const move = new Moving({ key: 'value' }, CHUNK_BYTES);
    const { store } = move.from;
    const now = { ms: 0, isOpen: true, proposed: [] as string[] };
    const submit = (_lane: Lane, request: CommandRequest): void => {
      now.proposed.push(JSON.parse(request.args[1]!).type);
      request.client.reply.bulk('false');
      request.client.complete(request, REPLIED);
    };
    const engine = { events: new StoreEvents(store), now: () => 0, leading: true, successor: null, submit };
    const router = new Router({ ...engine, store }, { submit() {} });
    const node = {
      store,
      engine,
      router,
      clusterId: 'a',
      newId: () => 'leader',
      clock: { monotonic: () => now.ms },
    };
    const source = new ChunkSource(node as unknown as ShardNode, () => now.isOpen);
    const rpc = {
      type: 'chunk',
      of: ATTEMPT,
      move: MOVE,
      position: move.position!,
      releaseBytes: 1e6,
    } as const;
    await source.respond(rpc);
    Object.assign(now, { ms: afterMs, isOpen });
    await source.respond(rpc);
    expect(now.proposed).toEqual(releases ? ['release'] : []);
  },
);
