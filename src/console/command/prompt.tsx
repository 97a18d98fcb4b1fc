/** The line that is being typed, with the hints, completion and history of the REPL. */
import type { VNode } from 'preact';
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import type { Hints } from '../../server/commands/hints.ts';
import { isComposing, LITERAL } from '../parts/typing.ts';
import { exchanges } from './exchanges.ts';

/** Longer lines get no hints. */
const HINTED_CHARS_MAX = 1000;
const CANDIDATES_MAX = 12;

export function Prompt({
  hints,
  history,
  entered,
}: {
  hints: Hints;
  history: readonly string[];
  /** `accepted` empties the prompt. */
  entered: (lines: readonly string[], accepted: () => void) => void;
}): VNode {
  /** How many entries back in the history the user has moved, and that entry with the user's edits. */
  const [recalled, setRecalled] = useState<{ back: number; line: string } | null>(null);
  const [, redraw] = useState({});
  const { back, line } = recalled ?? { back: 0, line: exchanges.draft };
  const setLine = (text: string): void => {
    if (recalled !== null) return setRecalled({ back, line: text });
    exchanges.draft = text;
    redraw({});
  };
  const input = useRef<HTMLTextAreaElement>(null);
  useLayoutEffect(() => {
    // Each arrow key in the list of databases creates a new prompt.
    if (!(document.activeElement instanceof HTMLSelectElement)) input.current?.focus();
  }, []);
  const hasLines = line.includes('\n');
  const hinted = hasLines || line.length > HINTED_CHARS_MAX ? '' : line;
  const [found, word] = hints.complete(hinted);
  const candidates = word === '' ? [] : found;
  const [first = '', second = ''] = hinted.trim().split(/\s+/);
  const described = hints.find(`${first} ${second}`) ?? hints.find(first);
  const hint = hints.hint(hinted);

  const pressed = (event: KeyboardEvent): void => {
    const { key, shiftKey } = event;
    const completion = commonStart(candidates);
    if (isComposing(event)) return;
    // With nothing to complete, Tab moves the focus as usual.
    if (key === 'Tab' && !shiftKey && completion.length > word.length)
      setLine(line.slice(0, -word.length) + completion);
    else if (key === 'Enter' && !shiftKey) input.current?.form?.requestSubmit();
    else if ((key === 'ArrowUp' || key === 'ArrowDown') && !hasLines) {
      const steps = Math.max(0, Math.min(history.length, back + (key === 'ArrowUp' ? 1 : -1)));
      if (steps !== back) setRecalled(steps === 0 ? null : { back: steps, line: history.at(-steps) ?? '' });
    } else return;
    event.preventDefault();
  };
  const submit = (event: Event): void => {
    event.preventDefault();
    entered(
      line.split('\n').filter((each) => each.trim() !== ''),
      () => {
        exchanges.draft = '';
        setRecalled(null);
        redraw({});
      },
    );
  };
  return (
    <form onSubmit={submit}>
      <div class="row">
        <div class="prompt grow data">
          <span aria-hidden="true">
            <span>{hinted}</span>
            {hint}
          </span>
          <textarea
            rows={1}
            wrap="off"
            ref={input}
            aria-label="Command"
            aria-describedby="hint"
            {...LITERAL}
            value={line}
            onInput={({ currentTarget }) => setLine(currentTarget.value)}
            onKeyDown={pressed}
          />
        </div>
        <button class="primary">Run</button>
      </div>
      <p id="hint" class="muted">
        <span class="data">
          {candidates.slice(0, CANDIDATES_MAX).join(' ')}
          {candidates.length > CANDIDATES_MAX && ' …'}
        </span>
        {line === '' ? 'Tab completes, ↑ and ↓ go through the history.' : described?.summary}
        {hasLines && 'Enter runs each line as a command, until one fails.'}
        <span class="unseen" aria-live="polite">
          {hint.trim()}
        </span>
      </p>
    </form>
  );
}

function commonStart([first = '', ...others]: readonly string[]): string {
  let start = first;
  for (const other of others) while (!other.startsWith(start)) start = start.slice(0, -1);
  return start;
}
