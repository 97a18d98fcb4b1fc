/** Requests to the node that served the page. Paths are relative, so a proxy may put a prefix before them. */
import type { Views } from '../../server/console/views.ts';
import { bytesOf, jsonOf } from './bytes.ts';
import { size } from './format.ts';

const RESPONSE_BYTES_MAX = 64 * 2 ** 20;
/** Timeout for the response headers. */
const RESPONSE_TIMEOUT_MS = 30_000;
/**
 * The `sessionStorage` key of the credentials, which last as long as the tab. A cookie is not used, because
 * the browser would send it with the requests of other pages, too.
 */
const CREDENTIALS = 'kvorum.credentials';
const KEY_ROUTES = /^v1\/(kv|transaction|command|locks|console\/(largest|memory|tree|names|delete))/;

/** Emits `change` when the user may have changed or signed out. */
export const login: EventTarget = new EventTarget();

/** The database that all requests on keys use. */
export const selected = { database: 0 };

export class ApiError extends Error {
  readonly code: string;

  constructor(code: string, message: string) {
    super(message);
    this.code = code;
  }
}

class NoResponse extends ApiError {}

/** For requests that change nothing: a missing response leaves no doubt about their outcome. */
export function readOnly<Result>(request: Promise<Result>): Promise<Result> {
  return request.catch((error: unknown) => {
    throw error instanceof NoResponse
      ? new ApiError(error.code, `No response from ${location.host}.`)
      : error;
  });
}

export interface RequestOptions {
  readonly method?: 'GET' | 'POST' | 'DELETE';
  readonly body?: unknown;
  /** An Authorization header to send instead of the signed-in user's credentials. */
  readonly authorization?: string;
  /** For work that takes several requests, during which the user may select another database. */
  readonly database?: number;
  /** Asks for replies that keep their RESP types. */
  readonly typed?: true;
}

export async function signIn(user: string, password: string): Promise<void> {
  const authorization = `Basic ${btoa(bytesOf(`${user}:${password}`))}`;
  await readOnly(ask('v1/console/session', { body: {}, authorization }));
  sessionStorage.setItem(CREDENTIALS, authorization);
  login.dispatchEvent(new Event('change'));
}

export function signOut(): void {
  sessionStorage.removeItem(CREDENTIALS);
  login.dispatchEvent(new Event('change'));
}

export function hasCredentials(): boolean {
  return sessionStorage.getItem(CREDENTIALS) !== null;
}

/** Returns a successful response. Rejects with an {@link ApiError}. */
export async function send(path: string, sending: RequestOptions = {}): Promise<Response> {
  const { body, method = body === undefined ? 'GET' : 'POST', database = selected.database } = sending;
  const authorization = sending.authorization ?? sessionStorage.getItem(CREDENTIALS);
  const headers = {
    accept: 'application/json, application/problem+json',
    'x-kvorum-console': '1',
    ...(sending.typed && { 'kvorum-replies': 'typed' }),
    ...(authorization !== null && { authorization }),
    ...(body !== undefined && { 'content-type': 'application/json' }),
  };
  const late = new AbortController();
  const timer = setTimeout(() => late.abort(), RESPONSE_TIMEOUT_MS);
  const options = {
    method,
    headers,
    body: body === undefined ? null : JSON.stringify(body),
    signal: late.signal,
  };
  const db = KEY_ROUTES.test(path) ? `${path.includes('?') ? '&' : '?'}db=${database}` : '';
  const response = await fetch(path + db, { ...options, cache: 'no-store' }).catch(() => null);
  clearTimeout(timer);
  if (response === null)
    throw new NoResponse(
      'UNKNOWN',
      `No response from ${location.host}. If you sent a change, it may have been applied.`,
    );
  if (response.ok) return response;
  const problem = (await response.json().catch(() => ({}))) as { code?: string; detail?: string };
  if (problem.code === 'NOAUTH' && !path.endsWith('/session')) login.dispatchEvent(new Event('change'));
  throw new ApiError(problem.code ?? 'failed', problem.detail ?? `HTTP ${response.status}`);
}

export async function ask<Body>(path: string, sending?: RequestOptions): Promise<Body> {
  const response = await send(path, sending);
  const bytes = Number(response.headers.get('content-length'));
  if (bytes <= RESPONSE_BYTES_MAX) return (await response.json()) as Body;
  await response.body?.cancel();
  throw new ApiError(
    'TOOLONG',
    `The reply has ${size(bytes)}; the console reads at most ${size(RESPONSE_BYTES_MAX)}. Use kvorum repl.`,
  );
}

export function view<Name extends keyof Views>(
  name: Name,
  body: object = {},
  database: number = selected.database,
): Promise<Views[Name]> {
  const request = ask<Views[Name]>(`v1/console/${name}`, { body, database });
  return name === 'delete' || name === 'disconnect' ? request : readOnly(request);
}

/** Runs a command and resolves to its reply. `args` are byte strings: one character per byte. */
export async function command<Result>(args: readonly string[]): Promise<Result> {
  return (await ask<{ result: Result }>('v1/command', { body: args.map(jsonOf) })).result;
}

/** Makes the browser save the response to a `GET` as a file. Returns the file's name and size. */
export async function download(path: string, sending?: RequestOptions): Promise<string> {
  const response = await readOnly(send(path, sending));
  const name = /filename="(.+)"/.exec(response.headers.get('content-disposition') ?? '')?.[1] ?? 'value.bin';
  const blob = new Blob([await response.blob()], { type: 'application/octet-stream' });
  const href = URL.createObjectURL(blob);
  Object.assign(document.createElement('a'), { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), RESPONSE_TIMEOUT_MS);
  return `${name} (${size(blob.size)})`;
}
