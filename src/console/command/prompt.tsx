/** The line that is being typed, with the hints, completion and history of the REPL. */
import type { VNode } from 'preact';
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import type { Hints } from '../../server/commands/hints.ts';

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
  entered: (line: string) => void;
}): VNode {
  const [line, setLine] = useState('');
  /** How many entries back in the history the user has moved. */
  const [back, setBack] = useState(0);
  const input = useRef<HTMLInputElement>(null);
  const [problem, setProblem] = useState('');
  useLayoutEffect(() => {
    // Each arrow key in the list of databases creates a new prompt.
    if (!(document.activeElement instanceof HTMLSelectElement)) input.current?.focus();
  }, []);
  const hinted = line.length > HINTED_CHARS_MAX ? '' : line;
  const [found, word] = hints.complete(hinted);
  const candidates = word === '' ? [] : found;
  const [first = '', second = ''] = hinted.trim().split(/\s+/);
  const described = hints.find(`${first} ${second}`) ?? hints.find(first);
  const hint = hints.hint(hinted);

  const pressed = (event: KeyboardEvent): void => {
    const { key, shiftKey, isComposing } = event;
    const completion = commonStart(candidates);
    if (isComposing) return;
    // With nothing to complete, Tab moves the focus as usual.
    if (key === 'Tab' && !shiftKey && completion.length > word.length)
      setLine(line.slice(0, -word.length) + completion);
    else if (key === 'ArrowUp' || key === 'ArrowDown') {
      const steps = Math.max(0, Math.min(history.length, back + (key === 'ArrowUp' ? 1 : -1)));
      if (steps !== back) setLine(history[history.length - steps] ?? '');
      setBack(steps);
    } else return;
    event.preventDefault();
  };
  const pasted = (event: ClipboardEvent): void => {
    if (!/[\r\n]/.test(event.clipboardData?.getData('text/plain').trim() ?? '')) return;
    // The field would join the lines into one command.
    event.preventDefault();
    setProblem('Nothing was pasted: the text has several lines. Paste one command at a time.');
  };
  const submit = (event: Event): void => {
    event.preventDefault();
    if (line.trim() !== '') entered(line);
    setLine('');
    setBack(0);
    setProblem('');
  };
  return (
    <form onSubmit={submit}>
      {problem !== '' && (
        <p class="notice warning" role="alert">
          {problem}
        </p>
      )}
      <div class="row">
        <div class="prompt grow data">
          <span aria-hidden="true">
            <span>{hinted}</span>
            {hint}
          </span>
          <input
            ref={input}
            aria-label="Command"
            aria-describedby="hint"
            autocomplete="off"
            autocapitalize="off"
            spellcheck={false}
            value={line}
            onInput={({ currentTarget }) => {
              setLine(currentTarget.value);
              setProblem('');
            }}
            onPaste={pasted}
            onKeyDown={pressed}
          />
        </div>
        <button class="primary">Run</button>
      </div>
      <p id="hint" class="muted">
        <span class="data">{candidates.slice(0, CANDIDATES_MAX).join(' ')}</span>
        {line === '' ? 'Tab completes, ↑ and ↓ go through the history.' : described?.summary}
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
