/** The form field for bytes. */
import type { TargetedInputEvent, TargetedKeyboardEvent, VNode } from 'preact';
import { useId, useLayoutEffect, useRef, useState } from 'preact/hooks';
import { visible } from '../base/bytes.ts';
import { endingsOf, LineEndings } from '../base/line-endings.ts';
import { type NotationName, notationOf, NOTATIONS } from '../base/notations.ts';
import { rememberCopy, textIn } from '../parts/clipboard.ts';
import type { FormValues } from '../parts/dialog.tsx';
import { isComposing, LITERAL } from '../parts/typing.ts';

/** Values longer than this are shown in parts, and can't be edited. */
export const PART_BYTES = 65_536;
const ENDING_NAMES: Readonly<Record<string, string>> = { '\r\n': 'CRLF', '\r': 'CR', '\n': 'LF' };

function editorOf(bytes: string, notation: NotationName): { notation: NotationName; lines: LineEndings } {
  return { notation, lines: new LineEndings(NOTATIONS[notation].write(bytes) ?? '') };
}

/**
 * Every field is a text area, because an input drops line breaks. In all but "Value", Enter submits the form.
 */
export function BytesField({ name, bytes: initial = '' }: { name: string; bytes?: string }): VNode {
  const isLong = name === 'Value';
  const id = useId();
  const area = useRef<HTMLTextAreaElement>(null);
  const [{ notation, lines }, setEditor] = useState(() => editorOf(initial, notationOf(initial)));
  /** Of the edit that is under way. */
  const edit = useRef({ start: 0, inserted: '' });
  const { read, hint } = NOTATIONS[notation];
  const bytes = read(lines.text);
  useLayoutEffect(() => area.current?.setCustomValidity(bytes === null ? hint : ''));

  const inserts = (data: DataTransfer | null): void => {
    edit.current.inserted = textIn(data);
  };
  const onCopy = ({ currentTarget }: { currentTarget: HTMLTextAreaElement }): void => {
    const { selectionStart: start, selectionEnd: end } = currentTarget;
    if (start < end) rememberCopy(lines.slice(start, end));
  };
  const onInput = ({ currentTarget, inputType }: TargetedInputEvent<HTMLTextAreaElement>): void => {
    const { value, selectionStart, selectionEnd: end } = currentTarget;
    // Dropped text is selected, and does not replace the selection.
    const start = inputType === 'insertFromDrop' ? selectionStart : edit.current.start;
    const inserted = /^insertFrom(Paste|Drop)/.test(inputType) ? edit.current.inserted : '';
    if (inputType.startsWith('history')) lines.restore(value);
    else lines.edit(value, { start, end, inserted });
    setEditor({ notation, lines });
  };
  const onKeyDown = (event: TargetedKeyboardEvent<HTMLTextAreaElement>): void => {
    if (isLong || event.key !== 'Enter' || event.shiftKey || isComposing(event)) return;
    event.preventDefault();
    event.stopPropagation();
    event.currentTarget.form?.requestSubmit();
  };
  const remarks = notation === 'Text' ? remarksOn(lines.text, isLong) : hint;
  return (
    <div class="field">
      <label for={id}>{name}</label>
      <textarea
        id={id}
        ref={area}
        class="data"
        rows={isLong ? 8 : 1}
        {...LITERAL}
        aria-describedby={`${id}-remarks`}
        value={lines.shown}
        onBeforeInput={({ currentTarget }) => (edit.current.start = currentTarget.selectionStart)}
        onCopy={onCopy}
        onCut={onCopy}
        onDragStart={onCopy}
        onPaste={({ clipboardData }) => inserts(clipboardData)}
        onDrop={({ dataTransfer }) => inserts(dataTransfer)}
        onInput={onInput}
        onKeyDown={onKeyDown}
      />
      <small id={`${id}-remarks`}>{remarks}</small>
      <select
        aria-label="Notation"
        aria-controls={id}
        disabled={bytes === null}
        value={notation}
        onChange={({ currentTarget }) =>
          setEditor(editorOf(bytes ?? '', currentTarget.value as NotationName))
        }
      >
        {Object.keys(NOTATIONS).map((each) => (
          <option disabled={each === 'Text' && notationOf(bytes ?? '') !== 'Text'}>{each}</option>
        ))}
      </select>
      <input type="hidden" name={name} value={bytes === null ? 'malformed' : btoa(bytes)} />
    </div>
  );
}

/** Names what a text area does not show. */
function remarksOn(text: string, isLong: boolean): string {
  const endings = [...new Set(endingsOf(text))].map((ending) => ENDING_NAMES[ending]).join(', ');
  const rest = text.replaceAll('\r', '');
  return [
    endings === '' || (isLong && endings === 'LF') ? '' : `Line endings: ${endings}.`,
    visible(rest, true) === rest ? '' : 'Has invisible characters, which Escapes shows.',
  ].join(' ');
}

export function bytesIn(values: FormValues, name: string): string {
  return atob(values(name));
}

/** Returns the name for a key. An empty one is valid, but most likely a mistake. */
export function nameIn(values: FormValues): string {
  if (values('Name') === '') throw new Error('Enter a name.');
  return bytesIn(values, 'Name');
}
