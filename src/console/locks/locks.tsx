/** The locks of the selected database with their holders and queues, and the leases of the cluster. */
import type { VNode } from 'preact';
import { useContext, useEffect, useRef, useState } from 'preact/hooks';
import type { Coverage, Session } from '../../server/console/views.ts';
import { ask, command } from '../base/api.ts';
import { bytesOf, percentEncoded, shown } from '../base/bytes.ts';
import { hasCode } from '../base/errors.ts';
import { count, duration } from '../base/format.ts';
import { changeParams, linkTo, type Params } from '../base/route.ts';
import { type Loaded, useLoad } from '../base/use-load.ts';
import { KeyLink } from '../keys/key-name.tsx';
import { type Claim, LeaseLink, type LockInfo } from '../keys/lock-view.tsx';
import { Confirm } from '../parts/dialog.tsx';
import { Bar, Empty, Gaps, Pending, Search, Table, usePages } from '../parts/widgets.tsx';
import { findLease, type Lease, leasesAfter, type ListedLock, mayRevoke, revocationOf } from './lease.tsx';

const PAGE_ROWS = 25;
/** Holders, and waiters, that the row of a lock shows. */
const CLAIMS_MAX = 3;
const VALUE_BYTES = 60;
const PREFIX_CHARS_MAX = 1000;
const ID_CHARS_MAX = 16;

interface LockList extends Coverage {
  readonly items: readonly ListedLock[];
  readonly prefix: string;
  readonly more: boolean;
}

/** Opens the dialog for a lease; `null` if the user may not revoke it. */
type Revoke = ((id: number) => void) | null;

export function LocksPage({ session, params }: { session: Session; params: Params }): VNode {
  const { prefix = '', lease = '' } = params;
  const confirm = useContext(Confirm);
  const [revoked, setRevoked] = useState(0);
  const locks = useLoad(() => listLocks(prefix), [prefix, revoked], 'live');
  const revoke = (id: number): void =>
    confirm(revocationOf(id, session, locks.data?.items ?? [], () => setRevoked((before) => before + 1)));
  const revokeOf = (owner: string | null): Revoke => (mayRevoke(session, owner) ? revoke : null);
  const search = (param: string) => (text: string) =>
    changeParams('locks', { [param]: text || undefined }, 'replace');
  return (
    <>
      <section class="card stack" aria-label="Locks">
        <div class="row">
          <h2 class="grow">Locks</h2>
          <Search
            name="Prefix of the lock"
            placeholder="Prefix"
            maxLength={PREFIX_CHARS_MAX}
            value={prefix}
            search={search('prefix')}
          />
        </div>
        <Locks loaded={locks} revoke={revokeOf(null)} />
      </section>
      <section class="card stack" aria-label="Leases">
        <div class="row">
          <h2 class="grow">Leases</h2>
          <Search
            name="ID of the lease"
            placeholder="ID"
            maxLength={ID_CHARS_MAX}
            value={lease}
            search={search('lease')}
          />
        </div>
        <Leases key={lease} id={lease.trim()} revoked={revoked} revokeOf={revokeOf} />
      </section>
    </>
  );
}

async function listLocks(prefix: string): Promise<LockList> {
  const { items, ...rest } = await ask<Omit<LockList, 'items'> & { items: Omit<ListedLock, 'waiters'>[] }>(
    `v1/locks?limit=${PAGE_ROWS}&prefix=${percentEncoded(prefix)}`,
  );
  // The list has no waiters. Holders are read again with them, so that a row shows one point in time.
  const withQueue = async (item: Omit<ListedLock, 'waiters'>): Promise<ListedLock[]> => {
    if (item.waiting === 0) return [{ ...item, waiters: [] }];
    const info = await command<LockInfo | null>([
      'KVORUM.LOCKINFO',
      bytesOf(item.name),
      'COUNT',
      `${CLAIMS_MAX}`,
    ]);
    return info === null ? [] : [{ ...info, name: item.name }];
  };
  return { ...rest, items: (await Promise.all(items.map(withQueue))).flat(), prefix };
}

function Locks({ loaded, revoke }: { loaded: Loaded<LockList>; revoke: Revoke }): VNode {
  const { items, prefix, more = false } = loaded.data ?? {};
  return (
    <>
      <Pending of={loaded} />
      <Gaps of={loaded} />
      {items?.length === 0 && !more && (
        <Empty of={loaded}>{prefix === '' ? 'No lock is held.' : 'No lock has this prefix.'}</Empty>
      )}
      {items !== undefined && items.length > 0 && (
        <Table name="Locks" class="labelled locks" columns={['Lock', 'Holders', 'Queue']}>
          {items.map(({ name, limit, holders, waiting, waiters }) => (
            <tr key={bytesOf(name)}>
              <td>
                <KeyLink name={bytesOf(name)} />
                <p class="muted">
                  {count(holders.length)} of {count(limit)} held, {count(waiting)} waiting
                </p>
              </td>
              <td data-label="Holders">
                <Claims claims={holders} total={holders.length} revoke={revoke} />
              </td>
              <td data-label="Queue">
                {waiting === 0 ? (
                  <span class="muted">empty</span>
                ) : (
                  <Claims claims={waiters} total={waiting} />
                )}
              </td>
            </tr>
          ))}
        </Table>
      )}
      {more && <p class="muted">There are more locks. Enter a prefix to find them.</p>}
    </>
  );
}

function Claims({
  claims,
  total,
  revoke,
}: {
  claims: readonly Claim[];
  total: number;
  revoke?: Revoke;
}): VNode {
  return (
    <>
      {claims.slice(0, CLAIMS_MAX).map(({ lease, token, value }, at) => (
        <p key={lease}>
          {token === undefined && <span class="muted">{at + 1}. </span>}
          <LeaseLink id={lease} /> {token !== undefined && <span class="badge good">token {token}</span>}{' '}
          <span class="data">{shown(bytesOf(value), VALUE_BYTES)}</span>{' '}
          {revoke && (
            <button class="link danger" aria-label={`Revoke holder ${lease}`} onClick={() => revoke(lease)}>
              Revoke
            </button>
          )}
        </p>
      ))}
      {total > CLAIMS_MAX && <p class="muted">and {count(total - CLAIMS_MAX)} more</p>}
    </>
  );
}

/** `revoked` counts the user's attempts to revoke a lease. */
function Leases({
  id,
  revoked,
  revokeOf,
}: {
  id: string;
  revoked: number;
  revokeOf: (owner: string) => Revoke;
}): VNode {
  const [after, pager] = usePages(0);
  const loaded = useLoad(
    () => (id === '' ? leasesAfter(after, PAGE_ROWS + 1) : findLease(id)),
    [after, revoked],
    'live',
  );
  const isDenied = hasCode(loaded.error, 'NOPERM');
  const leases = loaded.data;
  const isEmpty = loaded.isCurrent && leases?.length === 0;
  const end = useRef<HTMLDivElement>(null);
  // A link to a lease leads here, below the locks.
  useEffect(() => {
    if (id !== '') end.current?.scrollIntoView({ block: 'nearest' });
  }, [leases === undefined]);
  const last = leases?.[PAGE_ROWS] && leases[PAGE_ROWS - 1];
  return (
    <>
      <Pending of={loaded} />
      {isDenied && (
        <p class="muted">
          Without this permission you can only look up your own leases by ID, until they end.
        </p>
      )}
      {isEmpty && after === 0 && (
        <Empty of={loaded}>
          {id === '' ? 'There are no leases.' : 'This lease has ended, or never existed.'}
        </Empty>
      )}
      {leases !== undefined && leases.length > 0 && (
        <Table
          name="Leases"
          class="labelled leases"
          columns={['Lease', 'Owner', 'Remaining', 'Keys', 'Locks', 'Actions']}
        >
          {leases.slice(0, PAGE_ROWS).map((lease) => (
            <LeaseRow key={lease.id} lease={lease} revoke={revokeOf(bytesOf(lease.owner))} />
          ))}
        </Table>
      )}
      <div ref={end}>{pager(last?.id ?? null, isEmpty)}</div>
    </>
  );
}

function LeaseRow({ lease, revoke }: { lease: Lease; revoke: Revoke }): VNode {
  const { id, ttl, remaining, keys, locks } = lease;
  const linked = (number: number, type: string | undefined): VNode | string =>
    number === 0 ? '0' : <a href={linkTo('keys', { lease: `${id}`, type, by: '' })}>{count(number)}</a>;
  return (
    <tr>
      <td class="data">{id}</td>
      <td data-label="Owner">{shown(bytesOf(lease.owner))}</td>
      <td data-label="Remaining">
        {duration(remaining)} <small>of {duration(ttl)}</small>
        <Bar share={remaining / ttl} />
      </td>
      <td data-label="Keys">{linked(keys, undefined)}</td>
      <td data-label="Locks">{linked(locks, 'lock')}</td>
      <td>
        {revoke && (
          <button class="link danger" aria-label={`Revoke ${id}`} onClick={() => revoke(id)}>
            Revoke
          </button>
        )}
      </td>
    </tr>
  );
}
