/** Versions as entity tags, and the headers that name them (RFC 9110, 13.1). */
import type { IncomingHttpHeaders } from 'node:http';
import type { Condition } from '../../store/commands/conditions.ts';
import { HttpError, invalidRequest } from '../http/errors.ts';
import type { Schema } from '../json/validation.ts';
import { text } from './schemas.ts';

const TAG = /(W\/)?"([^"]*)"/g;

export const PRECONDITIONS: Readonly<Record<string, Schema>> = {
  'if-match': text('Only if the key has one of these ETags; *: if it exists.'),
  'if-none-match': text('Only if the key has none of these ETags; *: if it is missing.'),
};
export const ETAG: Readonly<Record<string, Schema>> = { etag: text('The version of the key, in quotes.') };

export function etagOf(version: number): string {
  return `"${version}"`;
}

/** Returns the condition of a header; `null` if the request does not have the header. */
export function preconditionOf(
  key: string,
  headers: IncomingHttpHeaders,
  name: 'if-match' | 'if-none-match',
): Condition | null {
  const header = headers[name];
  if (header === undefined) return null;
  const matches = name === 'if-match';
  if (header === '*') return { key, of: 'version', comparison: matches ? '!=' : '=', operands: ['0'] };
  const tags = [...header.matchAll(TAG)];
  if (tags.length === 0 || /[^\s,]/.test(header.replace(TAG, '')))
    throw invalidRequest(`${name}: ${header} is neither * nor an ETag with its quotes, such as "17"`);
  // A 412 would look like a lost race, and the client would retry forever.
  if (matches && tags.every(([, weak]) => weak !== undefined))
    throw invalidRequest(
      `${name}: ${header} is a weak ETag, which never matches; remove the W/ that a compressing proxy has added`,
    );
  const operands = tags
    .filter(([, weak]) => weak === undefined || !matches)
    .map(([, , tag = '']) => tag)
    .filter((tag) => /^[1-9]\d*$/.test(tag));
  return { key, of: 'version', comparison: matches ? '=' : '!=', operands };
}

/** Whether a key of this version fails the precondition. */
export function fails(condition: Condition | null, version: number): boolean {
  return (
    condition !== null && condition.operands.includes(String(version)) !== (condition.comparison === '=')
  );
}

export function preconditionFailed(version: number): HttpError {
  const found = version === 0 ? 'does not exist' : `exists with the ETag ${etagOf(version)}`;
  return new HttpError(412, 'precondition', `the key ${found}; nothing was changed`);
}
