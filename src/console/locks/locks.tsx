/** The locks of the selected database with their holders and queues, and the leases of the cluster. */
import type { VNode } from 'preact';
import { useContext, useEffect, useRef } from 'preact/hooks';
import type { Session } from '../../server/console/views.ts';
import { ApiError, ask, command } from '../base/api.ts';
import { bytesOf, type JsonBytes, percentEncoded, shown } from '../base/bytes.ts';
import { count, counted, duration } from '../base/format.ts';
import { changeParams, linkTo, type Params } from '../base/route.ts';
import { useLoad } from '../base/use-load.ts';
import { KeyLink } from '../keys/key-name.tsx';
import { type Claim, LeaseLink, type LockInfo } from '../keys/lock-view.tsx';
import { Confirm } from '../parts/dialog.tsx';
import { Bar, Pending, Search, Table, usePages } from '../parts/widgets.tsx';

const PAGE_ROWS = 25;
/** Holders, and waiters, that the row of a lock shows. */
const CLAIMS_MAX = 3;
const VALUE_BYTES = 60;
const PREFIX_CHARS_MAX = 1000;
const ID_CHARS_MAX = 16;

type ListedLock = LockInfo & { readonly name: JsonBytes };

interface Lease {
  readonly id: number;
  /** In ms, like `remaining`. */
  readonly ttl: number;
  readonly remaining: number;
  readonly owner: JsonBytes;
  readonly keys: number;
  readonly locks: number;
}

export function LocksPage({ session, params }: { session: Session; params: Params }): VNode {
  const { prefix = '', lease = '' } = params;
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
        <Locks key={prefix} prefix={prefix} />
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
        <Leases key={lease} id={lease.trim()} user={session.user} />
      </section>
    </>
  );
}

async function listLocks(prefix: string): Promise<{ items: ListedLock[]; more: boolean }> {
  const { items, more } = await ask<{ items: Omit<ListedLock, 'waiters'>[]; more: boolean }>(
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
  return { items: (await Promise.all(items.map(withQueue))).flat(), more };
}

function Locks({ prefix }: { prefix: string }): VNode {
  const loaded = useLoad(() => listLocks(prefix), [], 'live');
  const { items, more = false } = loaded.data ?? {};
  return (
    <>
      <Pending of={loaded} />
      {items?.length === 0 && !more && (
        <p class="empty">{prefix === '' ? 'No lock is held.' : 'No lock has this prefix.'}</p>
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
                <Claims claims={holders} total={holders.length} />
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

function Claims({ claims, total }: { claims: readonly Claim[]; total: number }): VNode {
  return (
    <>
      {claims.slice(0, CLAIMS_MAX).map(({ lease, token, value }, at) => (
        <p key={lease}>
          {token === undefined && <span class="muted">{at + 1}. </span>}
          <LeaseLink id={lease} /> {token !== undefined && <span class="badge good">token {token}</span>}{' '}
          <span class="data">{shown(bytesOf(value), VALUE_BYTES)}</span>
        </p>
      ))}
      {total > CLAIMS_MAX && <p class="muted">and {count(total - CLAIMS_MAX)} more</p>}
    </>
  );
}

function Leases({ id, user }: { id: string; user: string }): VNode {
  const [after, pager] = usePages(0);
  const loaded = useLoad(
    () => (id === '' ? leasesAfter(after, PAGE_ROWS + 1) : findLease(id)),
    [after],
    'live',
  );
  const isDenied = loaded.error instanceof ApiError && loaded.error.code === 'NOPERM';
  const leases = isDenied ? undefined : loaded.data;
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
      {leases?.length === 0 && (
        <p class="empty">{id === '' ? 'There are no leases.' : 'This lease has ended, or never existed.'}</p>
      )}
      {leases !== undefined && leases.length > 0 && (
        <Table
          name="Leases"
          class="labelled leases"
          columns={['Lease', 'Owner', 'Remaining', 'Keys', 'Locks', 'Actions']}
        >
          {leases.slice(0, PAGE_ROWS).map((lease) => (
            <LeaseRow key={lease.id} lease={lease} user={user} changed={loaded.reload} />
          ))}
        </Table>
      )}
      <div ref={end}>{pager(last?.id ?? null)}</div>
    </>
  );
}

function leasesAfter(after: number, most: number): Promise<Lease[]> {
  return command(['KVORUM.LEASE', 'LIST', 'AFTER', `${after}`, 'COUNT', `${most}`]);
}

/** INFO finds only the user's own leases, and LIST is only for administrators. */
async function findLease(id: string): Promise<Lease[]> {
  if (!/^[1-9]\d*$/.test(id)) return [];
  try {
    return [await command<Lease>(['KVORUM.LEASE', 'INFO', id])];
  } catch (error) {
    if (!(error instanceof ApiError && error.code === 'NOLEASE')) throw error;
  }
  return (await leasesAfter(Number(id) - 1, 1)).filter((lease) => lease.id === Number(id));
}

function LeaseRow({ lease, user, changed }: { lease: Lease; user: string; changed: () => void }): VNode {
  const confirm = useContext(Confirm);
  const { id, ttl, remaining, keys, locks } = lease;
  const owner = shown(bytesOf(lease.owner));
  const revoke = (): void =>
    confirm({
      title: `Revoke lease ${id}?`,
      body: (
        <p>
          This deletes its {counted(keys, 'key')} and removes it from {counted(locks, 'lock')}. The client of{' '}
          <span class="data">{owner}</span> finds out only at its next renewal, and may act as a holder until
          then.
        </p>
      ),
      verb: 'Revoke',
      danger: true,
      async act() {
        const ended = await command([
          'KVORUM.LEASE',
          bytesOf(lease.owner) === user ? 'REVOKE' : 'KILL',
          `${id}`,
        ]).finally(changed);
        return ended === 1 ? 'The lease is revoked.' : 'The lease had ended already.';
      },
    });
  const linked = (number: number, type: string | undefined): VNode | string =>
    number === 0 ? '0' : <a href={linkTo('keys', { lease: `${id}`, type, by: '' })}>{count(number)}</a>;
  return (
    <tr>
      <td class="data">{id}</td>
      <td data-label="Owner">{owner}</td>
      <td data-label="Remaining">
        {duration(remaining)} <small>of {duration(ttl)}</small>
        <Bar share={remaining / ttl} />
      </td>
      <td data-label="Keys">{linked(keys, undefined)}</td>
      <td data-label="Locks">{linked(locks, 'lock')}</td>
      <td>
        <button class="link danger" aria-label={`Revoke ${id}`} onClick={revoke}>
          Revoke
        </button>
      </td>
    </tr>
  );
}
