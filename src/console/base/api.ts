/** Requests to the node that served the page. Paths are relative, so a proxy may put a prefix before them. */
import type { Views } from '../../server/console/views.ts';
import { bytesOf, jsonOf } from './bytes.ts';
import { ApiError, NoResponse } from './errors.ts';
import { size } from './format.ts';
import type { Idempotency, WriteChannel } from './once.ts';

const RESPONSE_BYTES_MAX = 64 * 2 ** 20;
/** A request fails when nothing of its response has arrived for this long. */
const SILENCE_MS_MAX = 30_000;
/**
 * The `sessionStorage` key of the credentials, which last as long as the tab. A cookie is not used, because
 * the browser would send it with the requests of other pages, too.
 */
const CREDENTIALS = 'kvorum.credentials';
const KEY_ROUTES = /^v1\/(kv|transaction|command|locks|console\/(largest|memory|tree|names|delete|denied))/;

/** Emits `change` when the user signs in or out, and `rejected` when the node asks for a login. */
export const login: EventTarget = new EventTarget();

/** The database that all requests on keys use. */
export const selected = { database: 0 };

/** The cluster's time minus the browser's, by the latest response that had one. */
let clockOffsetMs = 0;

export const writeChannel: WriteChannel = {
  send: ({ path, ...sending }) => ask(path, sending),
  now: () => Date.now() + clockOffsetMs,
};

/** For requests that change nothing: a missing response leaves no doubt about their outcome. */
export function readOnly<Result>(request: Promise<Result>): Promise<Result> {
  return request.catch((error: unknown) => {
    throw error instanceof NoResponse ? new ApiError('unreachable', error.reason, 0) : error;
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
  readonly idempotency?: Idempotency;
  readonly signal?: AbortSignal;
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

function headersOf({ authorization, body, typed, idempotency }: RequestOptions): Record<string, string> {
  const credentials = authorization ?? sessionStorage.getItem(CREDENTIALS);
  return {
    accept: 'application/json, application/problem+json',
    'x-kvorum-console': '1',
    ...(typed && { 'kvorum-replies': 'typed' }),
    ...(credentials !== null && { authorization: credentials }),
    ...(body !== undefined && { 'content-type': 'application/json' }),
    ...(idempotency && { 'idempotency-key': idempotency.key, 'idempotency-since': `${idempotency.since}` }),
  };
}

/** Resolves to what `read` makes of a successful response. Rejects with an {@link ApiError}. */
async function send<Result>(
  path: string,
  sending: RequestOptions,
  read: (response: Response) => Promise<Result>,
): Promise<Result> {
  const { body, method = body === undefined ? 'GET' : 'POST', database = selected.database } = sending;
  const db = KEY_ROUTES.test(path) ? `${path.includes('?') ? '&' : '?'}db=${database}` : '';
  const silence = new AbortController();
  let timer: number | undefined;
  const awaitMore = (): void => {
    clearTimeout(timer);
    timer = setTimeout(() => silence.abort(), SILENCE_MS_MAX);
  };
  let [hasBegun, receivedBytes] = [false, 0];
  const progress = new TransformStream<Uint8Array, Uint8Array>({
    transform(chunk, controller) {
      receivedBytes += chunk.length;
      awaitMore();
      controller.enqueue(chunk);
    },
  });
  try {
    awaitMore();
    const response = await fetch(path + db, {
      method,
      headers: headersOf(sending),
      body: body === undefined ? null : JSON.stringify(body),
      signal: AbortSignal.any([silence.signal, sending.signal ?? []].flat()),
      cache: 'no-store',
    });
    hasBegun = true;
    const { headers } = response;
    if (headers.has('kvorum-time')) clockOffsetMs = Number(headers.get('kvorum-time')) - Date.now();
    if (!response.ok) throw await errorOf(path, response);
    return await read(new Response(response.body?.pipeThrough(progress), { headers }));
  } catch (error) {
    if (error instanceof ApiError) throw error;
    if (!hasBegun) throw new NoResponse(`No response from ${location.host}.`);
    const end = silence.signal.aborted ? 'stalled' : 'broke off';
    throw new NoResponse(`The response from ${location.host} ${end} after ${size(receivedBytes)}.`);
  } finally {
    clearTimeout(timer);
  }
}

async function errorOf(path: string, response: Response): Promise<ApiError> {
  const problem = (await response.json().catch(() => ({}))) as { code?: string; detail?: string };
  if (problem.code === 'NOAUTH' && !path.endsWith('/session')) login.dispatchEvent(new Event('rejected'));
  return new ApiError(problem.code ?? 'failed', problem.detail ?? `HTTP ${response.status}`, response.status);
}

export function ask<Body>(path: string, sending: RequestOptions = {}): Promise<Body> {
  return send(path, sending, async (response) => {
    const bytes = Number(response.headers.get('content-length'));
    if (bytes <= RESPONSE_BYTES_MAX) return (await response.json()) as Body;
    await response.body?.cancel();
    throw new ApiError(
      'TOOLONG',
      `The reply has ${size(bytes)}; the console reads at most ${size(RESPONSE_BYTES_MAX)}. Use kvorum repl.`,
      response.status,
    );
  });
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
export async function command<Result>(
  args: readonly string[],
  database: number = selected.database,
): Promise<Result> {
  return (await ask<{ result: Result }>('v1/command', { body: args.map(jsonOf), database })).result;
}

/** Makes the browser save the response to a `GET` as a file, if it is complete. Returns its name and size. */
export async function download(path: string, sending: RequestOptions = {}): Promise<string> {
  const [headers, content] = await readOnly(
    send(path, sending, async (response) => [response.headers, await response.blob()] as const),
  );
  const name = /filename="(.+)"/.exec(headers.get('content-disposition') ?? '')?.[1] ?? 'value.bin';
  const href = URL.createObjectURL(new Blob([content], { type: 'application/octet-stream' }));
  Object.assign(document.createElement('a'), { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), SILENCE_MS_MAX);
  return `${name} (${size(content.size)})`;
}
