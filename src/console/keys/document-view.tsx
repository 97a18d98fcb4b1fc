/** Shows a JSON document, or the values at a path in it. */
import type { VNode } from 'preact';
import { useMemo, useState } from 'preact/hooks';
import { command } from '../base/api.ts';
import { bytesOf, type JsonBytes, parsed, shown } from '../base/bytes.ts';
import { size } from '../base/format.ts';
import { useLoad } from '../base/use-load.ts';
import { Pending } from '../parts/widgets.tsx';
import { BytesField, bytesIn, PART_BYTES } from './fields.tsx';
import { indented } from './string-view.tsx';
import type { KeyFacts, Offer } from './types.ts';

/** Values that take more memory than this are not fetched. It can be 50 times the length of their text. */
const FETCHED_BYTES_MAX = 8 * 2 ** 20;
const SHOWN_BYTES_MAX = 2 ** 20;
const ROOT = '.';

export function DocumentView({ facts, offer }: { facts: KeyFacts; offer: Offer }): VNode {
  const { key } = facts;
  const [path, setPath] = useState(ROOT);
  const read = ['JSON.GET', key, path];
  const loaded = useLoad(async () => {
    const sizes = await command<number | number[]>(['JSON.DEBUG', 'MEMORY', key, path]);
    const memory = [sizes].flat().reduce((sum, each) => sum + each, 0);
    const json = memory > FETCHED_BYTES_MAX ? null : bytesOf((await command<JsonBytes | null>(read)) ?? '');
    const bytes = json !== null && json.length <= SHOWN_BYTES_MAX ? json : null;
    return { seen: facts, path, memory, bytes, text: bytes === null ? '' : (indented(bytes) ?? bytes) };
  }, [facts, path]);
  const found = loaded.data?.path === path ? loaded.data : undefined;
  const { seen = facts, bytes = null, text = '' } = found ?? {};
  const content = useMemo(() => shown(text, Infinity, true), [text]);
  const edit = (): void =>
    offer(seen, {
      title: 'Edit the document',
      body: <BytesField name="Value" bytes={text} />,
      verb: 'Save',
      calls: (values) => [['JSON.SET', key, ROOT, bytesIn(values, 'Value')]],
      done: 'The document is saved.',
    });
  return (
    <>
      <div class="row">
        <input
          class="data grow"
          aria-label="Path"
          placeholder="A path, such as $.items[0:10], then Enter"
          autocomplete="off"
          onChange={({ currentTarget }) => setPath(parsed(currentTarget.value.trim()) || ROOT)}
        />
        {path === ROOT && bytes !== null && bytes.length <= PART_BYTES && (
          <button class="primary" onClick={edit}>
            Edit
          </button>
        )}
      </div>
      <Pending of={loaded} />
      {found?.bytes === null && (
        <p class="empty">{size(found.memory)} is too large to show. Enter the path of a part.</p>
      )}
      {path === ROOT && bytes !== null && bytes.length > PART_BYTES && (
        <p class="muted">
          The document has more than {size(PART_BYTES)}, and is too long to be edited here. Use JSON.SET on
          the command line.
        </p>
      )}
      {bytes !== null && (
        <pre class="data value json" role="group" aria-label="Content" tabIndex={0}>
          {content}
        </pre>
      )}
    </>
  );
}
