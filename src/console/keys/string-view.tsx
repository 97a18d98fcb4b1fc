/** A string, part by part: as text, as indented JSON, or in hexadecimal. */
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { command, download } from '../base/api.ts';
import { bytesOf, hexOf, type JsonBytes, jsonOf, percentEncoded, textOf } from '../base/bytes.ts';
import { count } from '../base/format.ts';
import { indented } from '../base/json-text.ts';
import { mayChange } from '../base/permissions.ts';
import { useLoad } from '../base/use-load.ts';
import { Choice, Pending, Problem, usePages, Value } from '../parts/widgets.tsx';
import { BytesField, bytesIn, PART_BYTES } from './fields.tsx';
import type { KeyFacts, Offer } from './types.ts';

const URL_KEY_BYTES_MAX = 1024;
const HEX_ROW_BYTES = 16;
/** The continuation bytes of a UTF-8 character. */
const CHARACTER_REST = /^[\x80-\xbf]{0,3}/;

/** Fetches three extra bytes, in case the part ends inside a UTF-8 character. */
async function partAt({ database, key }: KeyFacts, from: number): Promise<string> {
  return bytesOf(
    await command<JsonBytes>(['GETRANGE', key, `${from}`, `${from + PART_BYTES + 2}`], database),
  );
}

export function StringView({ facts, offer }: { facts: KeyFacts; offer: Offer }): VNode {
  const { key } = facts;
  const [wanted, pager] = usePages(0);
  const [chosen, choose] = useState('');
  const [error, setError] = useState<Error>();
  const loaded = useLoad(
    async () => ({ seen: facts, from: wanted, fetched: await partAt(facts, wanted) }),
    [facts, wanted],
  );
  if (loaded.data === undefined) return <Pending of={loaded} />;
  const { seen, from, fetched } = loaded.data;
  const { length } = seen;
  const end = Math.min(length, from + PART_BYTES);
  const bytes = fetched.slice(0, PART_BYTES);
  const whole = from === 0 && fetched.length <= PART_BYTES;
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
      parts: [{ value: bytes, condition: { value: jsonOf(bytes) }, read: () => partAt(seen, 0) }],
      done: 'The value is saved.',
    });
  const append = (): void =>
    offer(seen, {
      title: 'Append to the value',
      body: <BytesField name="Value" />,
      verb: 'Append',
      calls: (values) => [['APPEND', key, bytesIn(values, 'Value')]],
      done: 'The value is extended.',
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
        {mayChange(facts, 'append') && <button onClick={append}>Append</button>}
        {whole && mayChange(facts, 'set') && (
          <button class="primary" onClick={edit}>
            Edit
          </button>
        )}
      </div>
      <Problem error={error ?? loaded.error} />
      {!whole && from < end && (
        <p class="muted">
          Bytes {count(from)} to {count(end)}. The value is too long to be edited here.
        </p>
      )}
      {form === 'Hex' ? (
        <pre class="data value hex" role="group" aria-label="Content" tabIndex={0}>
          {hexDump(bytes, from)}
        </pre>
      ) : (
        <Value name="Content" bytes={readable} />
      )}
      {pager(end < length ? end : null, from === wanted && fetched === '')}
    </>
  );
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
