/**
 * Keys in URLs are raw bytes. The router and its query parser would decode them as UTF-8, so they are parsed
 * here.
 */
import type { IncomingMessage } from 'node:http';
import { parse } from 'node:querystring';
import type { FastifyRequest } from 'fastify';
import { copyOf } from '../../store/base/latin1.ts';
import { invalidRequest } from '../http/errors.ts';
import type { Schema } from '../json/validation.ts';

const KEY_URL = /^(?:https?:\/\/[^/]*)?\/v1\/(kv|locks)\/([^?]*)/;

/**
 * For fastify's `rewriteUrl`: replaces the key in the URL with a fixed placeholder, so the router never sees
 * it.
 */
export function hideKey({ url = '' }: IncomingMessage): string {
  return url.replace(KEY_URL, '/v1/$1/key');
}

/** Returns the key, or the name of the lock, in the path. */
export function keyOf({ originalUrl }: FastifyRequest): string {
  const [, folder = 'kv', key = ''] = KEY_URL.exec(originalUrl) ?? [];
  // An empty key most likely comes from an unset variable in the client's URL.
  if (key === '')
    throw invalidRequest(
      `the key after /v1/${folder}/ is missing; GET /v1/${folder} lists ${folder === 'kv' ? 'keys' : folder}`,
    );
  return copyOf(decoded(key));
}

/** Returns the query with byte strings, and with numbers and booleans where the route's schema has them. */
export function queryOf(request: FastifyRequest): Record<string, unknown> {
  // Checked before the query parameters: otherwise those meant for a list would be reported as unknown.
  if (KEY_URL.test(request.originalUrl)) keyOf(request);
  const { method, originalUrl, routeOptions } = request;
  const { properties = {} } = (routeOptions.schema?.querystring ?? {}) as Schema;
  const query = /\?(.*)/.exec(originalUrl)?.[1] ?? '';
  const isWrite = method !== 'GET' && method !== 'HEAD';
  const fields = parse(query, '&', '=', { decodeURIComponent: (text) => text, maxKeys: 0 });
  return Object.fromEntries(
    Object.entries(fields).map(([name, value]) => {
      if (typeof value !== 'string') throw invalidRequest(`the query has ${name} twice; specify it once`);
      const type = properties[name]?.type;
      // `locks` alone means true, but `locks=` most likely comes from an unset variable.
      if (isWrite && type === 'boolean' && query.split('&').includes(`${name}=`))
        throw invalidRequest(`the parameter "${name}" is empty; use true or false`);
      return [name, typed(decoded(value), type)];
    }),
  );
}

function typed(text: string, type: unknown): unknown {
  if (type === 'boolean' && /^(true|false|)$/i.test(text)) return text.toLowerCase() !== 'false';
  return (type === 'integer' || type === 'number') && /^-?\d+(\.\d+)?(e[+-]?\d+)?$/i.test(text)
    ? Number(text)
    : text;
}

/** Returns the bytes that a part of a URL stands for. */
export function decoded(text: string): string {
  return text.replace(/%([\da-f]{2})?/gi, (_all, hex: string | undefined) => {
    if (hex === undefined) throw invalidRequest('the URL has a % without two hex digits; write a % as %25');
    return String.fromCharCode(Number.parseInt(hex, 16));
  });
}
