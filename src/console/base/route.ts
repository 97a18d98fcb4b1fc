/**
 * The URL fragment holds the page and its parameters, such as `#keys?db=2&match=user:*&key=user:1`, so that
 * every view can be linked to. Values are byte strings.
 */
import { useLayoutEffect, useState } from 'preact/hooks';
import { selected } from './api.ts';
import { hexOf } from './bytes.ts';

/** Longer names of keys are not put into a URL. */
export const LINKED_BYTES_MAX = 4096;

export type Params = Readonly<Record<string, string | undefined>>;

export interface Route {
  readonly name: string;
  readonly params: Params;
}

/** Returns the link to a page, in the selected database unless `params` has another `db`. */
export function linkTo(name: string, params: Params = {}): string {
  const query = Object.entries({ db: `${selected.database}`, ...params }).flatMap(([param, value]) =>
    value === undefined || (param === 'db' && value === '0') ? [] : `${param}=${encoded(value)}`,
  );
  return `#${name}${query.length === 0 ? '' : '?'}${query.join('&')}`;
}

export function linkToKey(key: string): string {
  return linkTo('keys', { key });
}

/** `replace`: adds no entry to the browser's history. */
export function navigate(link: string, mode?: 'replace'): void {
  if (mode === 'replace') history.replaceState(null, '', link);
  else history.pushState(null, '', link);
  dispatchEvent(new Event('hashchange'));
}

/** Changes some parameters of a page. Does nothing if the user has left it, as may be so after a request. */
export function changeParams(name: string, changes: Params, mode?: 'replace'): void {
  const place = currentRoute();
  if (place.name === name) navigate(linkTo(name, { ...place.params, ...changes }), mode);
}

/** Returns whether the user may leave. If not, the guard may call `go` later to complete the navigation. */
type Guard = (go: () => void) => boolean;

const guards = new Set<Guard>();

/** Asks the guard before the page follows the user to another URL. Returns the function that removes it. */
export function guardRoute(guard: Guard): () => void {
  guards.add(guard);
  return () => void guards.delete(guard);
}

/** Follows the URL, and selects its database. */
export function useRoute(): Route {
  const [place, setRoute] = useState(enter);
  useLayoutEffect(() => {
    const follow = ({ isTrusted, oldURL }: HashChangeEvent): void => {
      // The page's own events, such as that of a delayed search, are not trusted.
      if (!isTrusted || [...guards].every((guard) => guard(() => history.back()))) setRoute(enter());
      else history.pushState(null, '', oldURL);
    };
    addEventListener('hashchange', follow);
    return () => removeEventListener('hashchange', follow);
  }, []);
  return place;
}

function currentRoute(): Route {
  const pairs = location.hash.matchAll(/[?&](\w+)=([^&]*)/g);
  return {
    name: /\w*/.exec(location.hash.slice(1))?.[0] ?? '',
    params: Object.fromEntries(Array.from(pairs, ([, param = '', value = '']) => [param, decoded(value)])),
  };
}

function enter(): Route {
  const place = currentRoute();
  const { db = '' } = place.params;
  selected.database = /^\d{1,9}$/.test(db) ? Number(db) : 0;
  return place;
}

function encoded(bytes: string): string {
  return bytes.replaceAll(/[^\w.:/*@-]/g, (byte) => `%${hexOf(byte)}`);
}

function decoded(text: string): string {
  return text.replaceAll(/%([\da-f]{2})/gi, (_all, hex: string) =>
    String.fromCharCode(Number.parseInt(hex, 16)),
  );
}
