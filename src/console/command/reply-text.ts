/** Formats a typed reply of the HTTP API as redis-cli does. */
import { bytesOf, type JsonBytes, quoted, shown, visible } from '../base/bytes.ts';
import { count, size } from '../base/format.ts';

const ELEMENTS_MAX = 1000;
const ELEMENT_BYTES_MAX = 1024;
const TEXT_CHARS_MAX = 65_536;

export type Reply =
  | JsonBytes
  | number
  | boolean
  | null
  | Reply[]
  | { readonly map: Reply[] }
  | { readonly status: JsonBytes }
  | { readonly integer: string }
  | { readonly double: string }
  | { readonly error: { readonly code: string; readonly message: string } };

/** `isReport`: the reply is no stored value, so its lines are shown as plain text, like those of INFO. */
export function replyText(reply: Reply, isReport: boolean): string {
  if (isReport && typeof reply === 'string' && reply.includes('\n') && reply.length <= TEXT_CHARS_MAX)
    return visible(reply.replaceAll('\r\n', '\n'), true);
  if (typeof reply === 'string') return quote(reply, TEXT_CHARS_MAX);
  return linesOf(reply, { elements: ELEMENTS_MAX }).join('\n');
}

function linesOf(reply: Reply, left: { elements: number }): string[] {
  if (reply === null) return ['(nil)'];
  if (typeof reply === 'number' || typeof reply === 'boolean') return [`${reply}`];
  if (typeof reply === 'string' || 'base64' in reply) return [quote(reply)];
  if ('status' in reply) return [shown(bytesOf(reply.status), ELEMENT_BYTES_MAX)];
  if ('integer' in reply) return [reply.integer];
  if ('double' in reply) return [reply.double];
  if ('error' in reply) return [errorText(reply.error)];
  const [items, width] = Array.isArray(reply) ? [reply, 1] : [reply.map, 2];
  const length = items.length / width;
  const lines: string[] = length === 0 ? ['(empty)'] : [];
  for (let at = 0; at < length; at += 1) {
    if (left.elements === 0) return [...lines, `… and ${count(length - at)} more`];
    left.elements -= 1;
    const [first = null, item = first] = items.slice(at * width, (at + 1) * width);
    const head = width === 1 ? `${at + 1}) ` : `${at + 1}# ${linesOf(first, left).join(' ')} => `;
    lines.push(
      ...linesOf(item, left).map((line, row) => (row === 0 ? head : ' '.repeat(head.length)) + line),
    );
  }
  return lines;
}

export function errorText({ code, message }: { code: string; message: string }): string {
  return shown(bytesOf(`(error) ${code} ${message}`), ELEMENT_BYTES_MAX);
}

function quote(value: JsonBytes, max = ELEMENT_BYTES_MAX): string {
  const bytes = bytesOf(value);
  return quoted(bytes, max) + (bytes.length > max ? ` (${size(bytes.length)})` : '');
}
