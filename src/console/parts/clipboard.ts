/**
 * Makes text that is copied in the console arrive unchanged. A page shows escapes for some characters, a text
 * area copies every line ending as LF, and the clipboard of Windows turns that into CRLF.
 */
import { parsed, textOf } from '../base/bytes.ts';
import { withLineFeeds } from '../base/line-endings.ts';

/** The text that was last copied or dragged, with its real line endings. */
let copied = '';

export function rememberCopy(text: string): void {
  copied = text;
}

/** Returns the text that is pasted or dropped. */
export function textIn(data: DataTransfer | null): string {
  const text = data?.getData('text/plain') ?? '';
  return withLineFeeds(text) === withLineFeeds(copied) ? copied : text;
}

/** Handles a copy outside of fields: it gets the characters for which the marks of `Escaped` stand. */
export function copyRealText(event: ClipboardEvent): void {
  const selection = getSelection();
  if (event.target instanceof HTMLTextAreaElement || selection?.type !== 'Range') return;
  const range = selection.getRangeAt(0);
  const shown = selection.toString();
  copied = shown;
  for (const box of document.querySelectorAll('.data:has(> mark)')) {
    const parts = [...box.childNodes].map((node) => selectedPart(node, range));
    // Bytes that are no text can only be copied as escapes.
    if (parts.some(({ real }) => real === null)) continue;
    copied = copied.replace(parts.map((part) => part.shown).join(''), () =>
      parts.map(({ real }) => real).join(''),
    );
  }
  if (copied === shown) return;
  event.clipboardData?.setData('text/plain', copied);
  event.preventDefault();
}

/** `node` is text or a mark. A mark that is partly selected counts as a whole. */
function selectedPart(node: Node, range: Range): { shown: string; real: string | null } {
  const part = new Range();
  part.selectNodeContents(node);
  if (range.compareBoundaryPoints(Range.START_TO_START, part) > 0)
    part.setStart(range.startContainer, range.startOffset);
  if (range.compareBoundaryPoints(Range.END_TO_END, part) < 0)
    part.setEnd(range.endContainer, range.endOffset);
  const shown = part.toString();
  return {
    shown,
    real: node instanceof Text || shown === '' ? shown : textOf(parsed(node.textContent ?? '')),
  };
}
