/** A lock: its holders, and its queue in the order in which it will be served. */
import type { VNode } from 'preact';
import { command } from '../base/api.ts';
import { bytesOf, type JsonBytes, jsonOf, shown } from '../base/bytes.ts';
import { count } from '../base/format.ts';
import { linkTo } from '../base/route.ts';
import { type Loaded, useLoad } from '../base/use-load.ts';
import { Fact, Pending, Table } from '../parts/widgets.tsx';
import { type Change, type Place, type SeenKey, type SeenPart, wholeKey } from './store.ts';

const CLAIMS_MAX = 100;

export interface Claim {
  readonly lease: number;
  /** Missing for a waiter. */
  readonly token?: number;
  readonly value: JsonBytes;
}

export interface LockInfo {
  readonly limit: number;
  readonly holders: readonly Claim[];
  readonly waiting: number;
  /** The first of the queue. */
  readonly waiters: readonly Claim[];
}

function lockAt({ database, key }: Place): Promise<LockInfo | null> {
  return command(['KVORUM.LOCKINFO', key, 'COUNT', `${CLAIMS_MAX}`], database);
}

/** `seen` is `null` if the key is no lock. */
export function useLock(seen: SeenKey | null): Loaded<LockInfo | null> {
  return useLoad(async () => seen && lockAt(seen), [seen]);
}

/**
 * Makes a change depend on the holders on the screen, because a lock stays the same key when it is handed
 * over. `lock` is missing if they are not shown.
 */
export function sameHolders(seen: SeenKey, lock: LockInfo | null | undefined, change: Change): Change {
  return {
    ...change,
    parts: [lock ? holdersOf(seen, lock) : wholeKey(seen)],
    resolve: () => ({
      message: 'The lock may have another holder by now; nothing was written.',
      current: null,
      anyway: change,
    }),
  };
}

function holdersOf(place: Place, lock: LockInfo): SeenPart {
  const tokensOf = (info: LockInfo | null): string => info?.holders.map(({ token }) => token).join() ?? '';
  // A token does not rule out further holders of a semaphore.
  const token = lock.limit === 1 ? lock.holders[0]?.token : undefined;
  return {
    value: tokensOf(lock),
    condition: token === undefined ? null : { lock: jsonOf(place.key), token },
    read: async () => tokensOf(await lockAt(place)),
  };
}

export function LockView({ loaded }: { loaded: Loaded<LockInfo | null> }): VNode {
  if (!loaded.data) return <Pending of={loaded} />;
  const { limit, holders, waiting, waiters } = loaded.data;
  return (
    <>
      <Pending of={loaded} />
      <dl class="row wide">
        <Fact name="Holders">
          {count(holders.length)} of {count(limit)}
        </Fact>
        <Fact name="Waiting">{count(waiting)}</Fact>
      </dl>
      <div class="scroll stack">
        <Claims name="Holders" first="Token" claims={holders} total={holders.length} />
        {waiting > 0 && <Claims name="Queue" first="Position" claims={waiters} total={waiting} />}
      </div>
    </>
  );
}

function Claims(props: { name: string; first: string; claims: readonly Claim[]; total: number }): VNode {
  const { name, first, claims, total } = props;
  return (
    <div>
      <h3>{name}</h3>
      <Table name={name} class="claims" columns={[first, 'Lease', 'Value']}>
        {claims.slice(0, CLAIMS_MAX).map(({ lease, token, value }, at) => (
          <tr key={lease}>
            <td class="data">{token ?? at + 1}</td>
            <td>
              <LeaseLink id={lease} />
            </td>
            <td class="data">{shown(bytesOf(value))}</td>
          </tr>
        ))}
      </Table>
      {total > CLAIMS_MAX && <p class="muted">and {count(total - CLAIMS_MAX)} more</p>}
    </div>
  );
}

export function ForcedRelease(): VNode {
  return (
    <p class="notice warning">
      Deleting a lock does not stop its holders; only their guarded writes are rejected. Its queue is
      discarded, and the next client to ask gets the lock. To pass it to the first waiter, revoke the holder’s
      lease instead.
    </p>
  );
}

export function LeaseLink({ id }: { id: number }): VNode {
  return (
    <a class="data" href={linkTo('locks', { lease: `${id}` })}>
      {id}
    </a>
  );
}
