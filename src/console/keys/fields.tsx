/** Form fields for bytes, in the notation of `bytes.ts`. */
import type { TargetedClipboardEvent, VNode } from 'preact';
import { useState } from 'preact/hooks';
import { bytesOf, escaped, hasEscapes, literal, parsed, shown } from '../base/bytes.ts';
import type { FormValues } from '../parts/dialog.tsx';

/** Values longer than this are shown in parts, and can't be edited. */
export const PART_BYTES = 65_536;

export function BytesField({ name, bytes = '' }: { name: string; bytes?: string }): VNode {
  const lines = name === 'Value';
  const [text, setText] = useState(() => shown(bytes, Infinity, lines));
  /** Whether the console has written escapes. Otherwise those of the user may be text, as in `C:\x64`. */
  const [isEscaped, setEscaped] = useState(() => hasEscapes(text));
  /** A browser would drop carriage returns, and in a field of one line also newlines. */
  const onPaste = (event: TargetedClipboardEvent<HTMLInputElement | HTMLTextAreaElement>): void => {
    const field = event.currentTarget;
    const pasted = event.clipboardData?.getData('text/plain') ?? '';
    const dropped = lines ? /\r/g : /[\r\n]/g;
    if (pasted.search(dropped) === -1) return;
    const kept = literal(pasted).replaceAll(dropped, escaped);
    if (!hasEscapes(text)) setEscaped(true);
    event.preventDefault();
    field.setRangeText(kept, field.selectionStart ?? 0, field.selectionEnd ?? 0, 'end');
    setText(field.value);
  };
  const onInput = ({ currentTarget }: { currentTarget: { value: string } }): void =>
    setText(currentTarget.value);
  const shared = { name, class: 'data', spellcheck: false, value: text, onInput, onPaste };
  return (
    <>
      <label>
        {name}
        {lines ? <textarea {...shared} rows={8} /> : <input {...shared} autocomplete="off" />}
        {isEscaped && hasEscapes(text) && (
          <small>Each \xHH is one byte. To store such text as it is, write its backslash as \x5c.</small>
        )}
      </label>
      {!isEscaped && hasEscapes(text) && (
        <label>
          Store each \xHH as
          <select name={`${name} escapes`} required>
            <option value="" />
            <option value="text">text, as typed</option>
            <option value="bytes">one byte</option>
          </select>
        </label>
      )}
    </>
  );
}

export function bytesIn(values: FormValues, name: string): string {
  return values(`${name} escapes`) === 'text' ? bytesOf(values(name)) : parsed(values(name));
}

/** Returns the name for a key. An empty one is valid, but most likely a mistake. */
export function nameIn(values: FormValues): string {
  if (values('Name') === '') throw new Error('Enter a name.');
  return bytesIn(values, 'Name');
}
