/**
 * Shows a JSON document, or the values at a path in it. The server indents the text, because parsing it in
 * the browser would round numbers.
 */
import type { VNode } from 'preact';
import { useContext, useState } from 'preact/hooks';
import { command } from '../base/api.ts';
import { bytesOf, type JsonBytes, textOf, visible } from '../base/bytes.ts';
import { size } from '../base/format.ts';
import { useLoad } from '../base/use-load.ts';
import { Confirm } from '../parts/dialog.tsx';
import { Pending } from '../parts/widgets.tsx';
import { BytesField, bytesIn, PART_BYTES } from './fields.tsx';
import { runIfStill } from './store.ts';
import type { KeyFacts } from './types.ts';

/** Values that take more memory than this are not fetched. */
const SHOWN_BYTES_MAX = 2 ** 20;
const ROOT = '.';

export function DocumentView({ facts, edited }: { facts: KeyFacts; edited: () => void }): VNode {
  const { key } = facts;
  const confirm = useContext(Confirm);
  const [path, setPath] = useState(ROOT);
  const read = ['JSON.GET', key, 'INDENT', '  ', 'NEWLINE', '\n', 'SPACE', ' ', path];
  const loaded = useLoad(async () => {
    const sizes = await command<number | number[]>(['JSON.DEBUG', 'MEMORY', key, path]);
    const memory = [sizes].flat().reduce((sum, each) => sum + each, 0);
    const bytes = memory > SHOWN_BYTES_MAX ? null : bytesOf((await command<JsonBytes | null>(read)) ?? '');
    return { path, memory, bytes };
  }, [facts, path]);
  const found = loaded.data?.path === path ? loaded.data : undefined;
  const bytes = found?.bytes ?? null;
  const edit = (seen: string): void =>
    confirm({
      title: 'Edit the document',
      body: <BytesField name="Value" bytes={seen} />,
      verb: 'Save',
      async act(values) {
        await runIfStill(key, read, seen, [['JSON.SET', key, ROOT, bytesIn(values, 'Value')]]).finally(
          edited,
        );
        return 'The document is saved.';
      },
    });
  return (
    <>
      <div class="row">
        <input
          class="data grow"
          aria-label="Path"
          placeholder="A path, such as $.items[0:10], then Enter"
          autocomplete="off"
          onChange={({ currentTarget }) => setPath(bytesOf(currentTarget.value.trim()) || ROOT)}
        />
        {path === ROOT && bytes !== null && bytes.length <= PART_BYTES && (
          <button class="primary" onClick={() => edit(bytes)}>
            Edit
          </button>
        )}
      </div>
      <Pending of={loaded} />
      {found?.bytes === null && (
        <p class="empty">{size(found.memory)} is too large to show. Enter the path of a part.</p>
      )}
      {bytes !== null && (
        <pre class="data value json" role="group" aria-label="Content" tabIndex={0}>
          {visible(textOf(bytes) ?? bytes, true)}
        </pre>
      )}
    </>
  );
}
