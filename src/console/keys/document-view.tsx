/** Shows a JSON document, or the values at a path in it. A single value can be edited or extended. */
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { command } from '../base/api.ts';
import { bytesOf, type JsonBytes, jsonOf, shown } from '../base/bytes.ts';
import { count, size } from '../base/format.ts';
import { exactJson, hasOnlyNames, indented, memberPath, rootedPath } from '../base/json-text.ts';
import { mayChange } from '../base/permissions.ts';
import { useLoad } from '../base/use-load.ts';
import type { FormValues } from '../parts/dialog.tsx';
import { LITERAL } from '../parts/typing.ts';
import { Pending, Value } from '../parts/widgets.tsx';
import { BytesField, bytesIn, PART_BYTES } from './fields.tsx';
import type { Place, SeenPart } from './store.ts';
import type { KeyFacts, Offer, OfferedChange } from './types.ts';

/** Values that take more memory than this are not fetched. It can be 50 times the length of their text. */
const FETCHED_BYTES_MAX = 8 * 2 ** 20;
const SHOWN_BYTES_MAX = 2 ** 20;
const ROOT = '$';

interface Matches {
  readonly matches: number;
  readonly memory: number;
  /** The only match, or else an array of all; `null` if that is too large. */
  readonly json: string | null;
}

async function matchesAt({ database, key }: Place, path: string): Promise<Matches> {
  const sizes = await command<number[]>(['JSON.DEBUG', 'MEMORY', key, path], database);
  const memory = sizes.reduce((sum, each) => sum + each, 0);
  if (memory > FETCHED_BYTES_MAX) return { matches: sizes.length, memory, json: null };
  const all = bytesOf((await command<JsonBytes | null>(['JSON.GET', key, path], database)) ?? '[]');
  if (all.length > SHOWN_BYTES_MAX) return { matches: sizes.length, memory, json: null };
  // The document may have changed between the two commands.
  const matches = (JSON.parse(all) as unknown[]).length;
  return { matches, memory, json: matches === 1 ? all.slice(1, -1) : all };
}

const jsonIn = (values: FormValues): string => exactJson(bytesIn(values, 'Value'));
const nameOf = (path: string): string => (path === ROOT ? 'the document' : shown(path));

function matchAt(seen: Place, path: string, value: string): SeenPart {
  async function read(): Promise<string | null> {
    const { matches, json } = await matchesAt(seen, path);
    if (matches > 1) throw new Error('The path matches several values by now; nothing was written.');
    if (matches === 0) return null;
    return json ?? '(too large to show)';
  }
  return { value, condition: { path: jsonOf(path), value: jsonOf(value) }, read };
}

function editing(seen: Place, path: string, value: string): OfferedChange {
  return {
    title: `Edit ${nameOf(path)}`,
    body: <BytesField name="Value" bytes={indented(value) ?? value} />,
    verb: 'Save',
    calls: (values) => [['JSON.SET', seen.key, path, jsonIn(values)]],
    parts: [matchAt(seen, path, value)],
    ifNothing: 'The path does not exist any more; nothing was written.',
    done: 'The document is saved.',
  };
}

/** `value`: the array or object at the path. */
function addition(seen: Place, path: string, value: string): OfferedChange {
  const { key } = seen;
  const isArray = value.startsWith('[');
  return {
    title: `Add to ${nameOf(path)}`,
    body: (isArray ? ['Value'] : ['Member', 'Value']).map((name) => <BytesField name={name} />),
    verb: 'Add',
    calls: (values) => [
      isArray
        ? ['JSON.ARRAPPEND', key, path, jsonIn(values)]
        : ['JSON.SET', key, memberPath(path, bytesIn(values, 'Member')), jsonIn(values), 'NX'],
    ],
    parts: hasOnlyNames(path) ? [] : [matchAt(seen, path, value)],
    ifNothing: isArray ? 'The array is gone.' : 'This member exists already, or its object is gone.',
    done: 'The element is added.',
  };
}

export function DocumentView({ facts, offer }: { facts: KeyFacts; offer: Offer }): VNode {
  const [path, setPath] = useState(ROOT);
  const loaded = useLoad(async () => {
    const found = await matchesAt(facts, path);
    return { ...found, seen: facts, path, text: found.json && (indented(found.json) ?? found.json) };
  }, [facts, path]);
  const found = loaded.data?.path === path ? loaded.data : undefined;
  const { seen = facts, matches = 0, json = null, text = null } = found ?? {};
  const only = matches === 1 ? json : null;
  const isArray = only?.startsWith('[') === true;
  const mayAdd = isArray
    ? mayChange(facts, 'json.arrappend')
    : only?.startsWith('{') === true && mayChange(facts, 'json.set');
  const editable = mayChange(facts, 'json.set') ? only : null;
  return (
    <>
      <div class="row">
        <input
          class="data grow"
          aria-label="Path"
          placeholder="A path, such as $.items[0], then Enter"
          {...LITERAL}
          onChange={({ currentTarget }) => setPath(rootedPath(bytesOf(currentTarget.value.trim())))}
        />
        {mayAdd && only !== null && (
          <button onClick={() => offer(seen, addition(seen, path, only))}>Add element</button>
        )}
        {editable !== null && editable.length <= PART_BYTES && (
          <button class="primary" onClick={() => offer(seen, editing(seen, path, editable))}>
            Edit
          </button>
        )}
      </div>
      <Pending of={loaded} />
      {found?.matches === 0 && <p class="empty">This path does not exist.</p>}
      {found?.json === null && (
        <p class="empty">{size(found.memory)} is too large to show. Enter the path of a part.</p>
      )}
      {matches > 1 && <p class="muted">The path matches {count(matches)} values.</p>}
      {editable !== null && editable.length > PART_BYTES && (
        <p class="muted">
          This has more than {size(PART_BYTES)}, and is too long to be edited at once. Enter the path of a
          part.
        </p>
      )}
      {matches > 0 && text !== null && <Value name="Content" bytes={text} />}
    </>
  );
}
