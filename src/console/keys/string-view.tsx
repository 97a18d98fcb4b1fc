/** A string, part by part: as text, as indented JSON, or in hexadecimal. */
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { command, download } from '../base/api.ts';
import { bytesOf, hexOf, type JsonBytes, percentEncoded, shown, textOf } from '../base/bytes.ts';
import { count } from '../base/format.ts';
import { useLoad } from '../base/use-load.ts';
import { Choice, Pending, Problem, usePages } from '../parts/widgets.tsx';
import { BytesField, bytesIn, PART_BYTES } from './fields.tsx';
import type { KeyFacts, Offer } from './types.ts';

const URL_KEY_BYTES_MAX = 1024;
const HEX_ROW_BYTES = 16;
const INDENT_MAX = 20;
/** The continuation bytes of a UTF-8 character. */
const CHARACTER_REST = /^[\x80-\xbf]{0,3}/;

export function StringView({ facts, offer }: { facts: KeyFacts; offer: Offer }): VNode {
  const { key } = facts;
  const [from, pager] = usePages(0);
  const [chosen, choose] = useState('');
  const [error, setError] = useState<Error>();
  // Fetch three extra bytes, in case the part ends inside a UTF-8 character.
  const range = ['GETRANGE', key, `${from}`, `${from + PART_BYTES + 2}`];
  const loaded = useLoad(
    async () => ({ seen: facts, fetched: bytesOf(await command<JsonBytes>(range)) }),
    [facts, from],
  );
  if (loaded.data === undefined) return <Pending of={loaded} />;
  const { seen, fetched } = loaded.data;
  const { length } = seen;
  const end = Math.min(length, from + PART_BYTES);
  const bytes = fetched.slice(0, PART_BYTES);
  const whole = length <= PART_BYTES;
  const rest = CHARACTER_REST.exec(fetched.slice(PART_BYTES))?.[0] ?? '';
  const characters = (from === 0 ? bytes : bytes.replace(CHARACTER_REST, '')) + rest;
  const isText = textOf(characters) !== null;
  const json = whole && isText ? indented(bytes) : null;
  const forms = isText ? [...(json === null ? [] : ['JSON']), 'Text', 'Hex'] : ['Hex', 'Text'];
  const form = forms.includes(chosen) ? chosen : (forms[0] ?? '');
  const readable = (form === 'JSON' ? json : null) ?? (isText ? characters : bytes);
  const fitsUrl = key.length <= URL_KEY_BYTES_MAX && !/^\.{0,2}$/.test(key);
  const edit = (): void =>
    offer(seen, {
      title: 'Edit the value',
      body: <BytesField name="Value" bytes={bytes} />,
      verb: 'Save',
      calls: (values) => [['SET', key, bytesIn(values, 'Value'), 'KEEPTTL']],
      done: 'The value is saved.',
    });
  return (
    <>
      <div class="row">
        <Choice name="Show as" among={forms} value={form} choose={choose} />
        <span class="grow" />
        {fitsUrl && (
          <button onClick={() => void download(`v1/kv/${percentEncoded(key)}`).catch(setError)}>
            Download
          </button>
        )}
        {whole && (
          <button class="primary" onClick={edit}>
            Edit
          </button>
        )}
      </div>
      <Problem error={error ?? loaded.error} />
      {!whole && (
        <p class="muted">
          Bytes {count(from)} to {count(end)}. The value is too long to be edited here.
        </p>
      )}
      <pre class={`data value ${form.toLowerCase()}`} role="group" aria-label="Content" tabIndex={0}>
        {form === 'Hex' ? hexDump(bytes, from) : shown(readable, Infinity, true)}
      </pre>
      {pager(end < length ? end : null)}
    </>
  );
}

/** Indents JSON token by token: parsing and printing it would round long numbers. `null` for other text. */
export function indented(text: string): string | null {
  try {
    if (typeof JSON.parse(text) !== 'object') return null;
  } catch {
    return null;
  }
  let depth = 0;
  const line = (step: number): string => `\n${'  '.repeat(Math.min(INDENT_MAX, (depth += step)))}`;
  return text.replaceAll(/"(?:\\.|[^"\\])*"|\{\}|\[\]|[{}[\],:]|\s+/g, (token) => {
    if (token === '{' || token === '[') return token + line(1);
    if (token === '}' || token === ']') return line(-1) + token;
    return token === ',' ? token + line(0) : token === ':' ? ': ' : token.trim();
  });
}

function hexDump(bytes: string, offset: number): string {
  const lines: string[] = [];
  for (let at = 0; at < bytes.length; at += HEX_ROW_BYTES) {
    const row = bytes.slice(at, at + HEX_ROW_BYTES);
    const digits = Array.from(row, hexOf)
      .join(' ')
      .padEnd(3 * HEX_ROW_BYTES);
    lines.push(`${(offset + at).toString(16).padStart(8, '0')}  ${digits} ${row.replaceAll(/[^ -~]/g, '.')}`);
  }
  return lines.join('\n');
}
