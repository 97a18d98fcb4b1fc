/** `kvorum locks`: lists the locks that are held, with their holders. */
import { columns } from '../columns.ts';
import { apiTargetOf } from '../target/target.ts';
import { type JsonBytes, note, print, shown } from '../visible.ts';
import { requestApi } from './api-request.ts';
import { LISTED_LOCKS_MAX, type LocksFlags } from './flags.ts';

/** The response to `GET /v1/locks`. */
interface Listing {
  readonly items: readonly {
    readonly name: JsonBytes;
    readonly limit: number;
    readonly waiting: number;
    readonly holders: readonly {
      readonly lease: number;
      readonly token: number;
      readonly value: JsonBytes;
    }[];
  }[];
  readonly more: boolean;
}

export async function listLocks(prefix: string, flags: LocksFlags): Promise<void> {
  const { items, more } = await fetchListing(prefix, flags);
  const rows = items.flatMap(({ name, limit, waiting, holders }) => {
    const held = holders.map(({ token, lease, value }) => [`${token}`, `${lease}`, shown(value)]);
    const ofLock = [shown(name), `${holders.length}/${limit}`, `${waiting}`];
    return (held.length === 0 ? [['-', '-', '-']] : held).map((holder) => [...ofLock, ...holder]);
  });
  const head = ['LOCK', 'HELD', 'WAITING', 'TOKEN', 'LEASE', 'HOLDER'];
  print(flags, { locks: items, more }, rows.length === 0 ? ['no locks'] : columns([head, ...rows]));
  if (!more || flags.json === true) return;
  const larger = flags.count < LISTED_LOCKS_MAX ? `, or --count up to ${LISTED_LOCKS_MAX}` : '';
  note(`kvorum: the list ends after ${flags.count}; specify a longer prefix${larger}`);
}

async function fetchListing(prefix: string, flags: LocksFlags): Promise<Listing> {
  const target = await apiTargetOf(flags);
  const path = `/v1/locks?db=${target.database}&limit=${flags.count}&prefix=${encodeURIComponent(prefix)}`;
  return requestApi<Listing>(target, path, 'items');
}
