/** `kvorum locks`: lists the locks that are held, with their holders. */
import { errorOf, tryRequestNode } from '../../transport/node-request.ts';
import { RpcError } from '../../transport/rpc.ts';
import { ADDRESS_REMEDY } from '../../resp-client/address.ts';
import { columns } from '../columns.ts';
import { CommandError } from '../../common/command-error.ts';
import { userHeaders } from '../target/login.ts';
import { apiTargetOf } from '../target/target.ts';
import { note, print, quotedBytes } from '../visible.ts';
import { LISTED_LOCKS_MAX, type LocksFlags, LOGIN_ADVICE } from './flags.ts';

/** Longer than a node holds a request while it waits for a leader. */
const RESPONSE_TIMEOUT_MS = 15_000;

/** Bytes as the HTTP API encodes them. */
type JsonBytes = string | { readonly base64: string };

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

interface Problem {
  readonly code?: string;
  readonly detail?: string;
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

/** Tries the nodes in order, until one returns the list or rejects the request itself. */
async function fetchListing(prefix: string, flags: LocksFlags): Promise<Listing> {
  const { urls, database, user = 'default', password = null } = await apiTargetOf(flags);
  const path = `/v1/locks?db=${database}&limit=${flags.count}&prefix=${encodeURIComponent(prefix)}`;
  const headers = userHeaders({ user, password });
  const problems: string[] = [];
  for (const url of urls) {
    const proxyPath = URL.parse(url)?.pathname.replace(/\/$/, '') ?? '';
    const response = await tryRequestNode(url, {
      method: 'GET',
      path: proxyPath + path,
      headers,
      timeoutMs: RESPONSE_TIMEOUT_MS,
    });
    if (response instanceof RpcError) {
      problems.push(`${url}: ${response.message}; ${ADDRESS_REMEDY}`);
      continue;
    }
    const listing = response.body as Listing | null;
    if (response.status === 200 && Array.isArray(listing?.items)) return listing;
    // The API's errors are problem details.
    const { code, detail = errorOf(response).message } = (response.body ?? {}) as Problem;
    if (code === 'NOAUTH') throw new CommandError(LOGIN_ADVICE);
    problems.push(`${url}: ${detail}`);
    if (response.status < 500 && code !== undefined) break;
  }
  throw new CommandError(problems.join('\nkvorum: '));
}

/** Quotes a name or value unless it is one printable word. */
function shown(bytes: JsonBytes): string {
  if (typeof bytes !== 'string') return quotedBytes(Buffer.from(bytes.base64, 'base64'));
  return /^[!#-~]+$/.test(bytes) ? bytes : quotedBytes(bytes);
}
