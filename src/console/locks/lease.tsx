/** Finds leases, and revokes one. */
import type { VNode } from 'preact';
import type { Session } from '../../server/console/views.ts';
import { command } from '../base/api.ts';
import { bytesOf, type JsonBytes, shown, shownKey } from '../base/bytes.ts';
import { hasCode } from '../base/errors.ts';
import { counted } from '../base/format.ts';
import { may } from '../base/permissions.ts';
import { useLoad } from '../base/use-load.ts';
import type { LockInfo } from '../keys/lock-view.tsx';
import type { DialogOptions } from '../parts/dialog.tsx';
import { Pending } from '../parts/widgets.tsx';

export type ListedLock = LockInfo & { readonly name: JsonBytes };

export interface Lease {
  readonly id: number;
  /** In ms, like `remaining`. */
  readonly ttl: number;
  readonly remaining: number;
  readonly owner: JsonBytes;
  readonly keys: number;
  readonly locks: number;
}

export function leasesAfter(after: number, most: number): Promise<Lease[]> {
  return command(['KVORUM.LEASE', 'LIST', 'AFTER', `${after}`, 'COUNT', `${most}`]);
}

/** INFO finds only the user's own leases, and LIST is only for administrators. */
export async function findLease(id: string): Promise<Lease[]> {
  if (!/^[1-9]\d*$/.test(id)) return [];
  try {
    return [await command<Lease>(['KVORUM.LEASE', 'INFO', id])];
  } catch (error) {
    if (!hasCode(error, 'NOLEASE')) throw error;
  }
  return (await leasesAfter(Number(id) - 1, 1)).filter((lease) => lease.id === Number(id));
}

/** `owner` is `null` if it is not known, and so may be the user. */
export function mayRevoke(session: Session, owner: string | null): boolean {
  const mayOwn = owner === null || owner === session.user;
  return may(session, 'kvorum.lease|kill') || (mayOwn && may(session, 'kvorum.lease|revoke'));
}

/** Returns the dialog that revokes a lease. It names the lease's locks among those that are `listed`. */
export function revocationOf(
  id: number,
  session: Session,
  listed: readonly ListedLock[],
  changed: () => void,
): DialogOptions {
  return {
    title: `Revoke lease ${id}?`,
    body: <Consequences id={id} listed={listed} />,
    verb: 'Revoke',
    danger: true,
    async act(_values, once) {
      // Only KILL is audited: REVOKE is how every client ends its own leases.
      const kills = may(session, 'kvorum.lease|kill');
      const body = ['KVORUM.LEASE', kills ? 'KILL' : 'REVOKE', `${id}`];
      const { result } = await once
        .send<{ result: number }>(() => ({ path: 'v1/command', body, database: 0 }))
        .finally(changed);
      if (result === 1) return 'The lease is revoked.';
      return kills
        ? 'The lease had ended already.'
        : 'Nothing is revoked: the lease has ended, or is not yours.';
    },
  };
}

function Consequences({ id, listed }: { id: number; listed: readonly ListedLock[] }): VNode {
  const loaded = useLoad(() => findLease(`${id}`), [id]);
  const lease = loaded.data?.[0];
  const claims = listed.flatMap(({ name, holders, waiters }) =>
    [...holders, ...waiters].filter((claim) => claim.lease === id).map((claim) => ({ ...claim, name })),
  );
  return (
    <>
      {claims.map(({ name, token, value }) => (
        <p>
          {token === undefined ? 'It waits for' : 'It holds'}{' '}
          <strong class="data">{shownKey(bytesOf(name))}</strong>
          {value !== '' && (
            <>
              {' '}
              as <span class="data">{shown(bytesOf(value))}</span>
            </>
          )}
          .
        </p>
      ))}
      <Pending of={loaded} />
      {loaded.data?.length === 0 && <p>This lease has ended.</p>}
      {lease && (
        <p>
          This deletes its {counted(lease.keys, 'key')} and removes it from {counted(lease.locks, 'lock')}.
          The client of <span class="data">{shown(bytesOf(lease.owner))}</span> finds out only at its next
          renewal, and may act as a holder until then.
        </p>
      )}
    </>
  );
}
