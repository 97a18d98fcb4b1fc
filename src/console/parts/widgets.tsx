/** Small parts that several pages share. */
import type { ComponentChildren, VNode } from 'preact';
import { useEffect, useMemo, useState } from 'preact/hooks';
import type { Coverage } from '../../server/console/views.ts';
import { bytesOf, hasEscapes, parsed, partsOf, shown, textOf, visible } from '../base/bytes.ts';
import { hasCode } from '../base/errors.ts';
import { count, duration, localTime } from '../base/format.ts';
import { isRefusal, type Loaded, OutOfDate } from '../base/use-load.ts';
import { LITERAL } from './typing.ts';

const MESSAGE_CHARS_MAX = 1000;
/** Debounce delay between typing and searching. */
const TYPING_MS = 250;
const TICK_MS = 1000;

export function Problem({
  error,
  children,
}: {
  error: Error | undefined;
  children?: ComponentChildren;
}): VNode | null {
  if (error === undefined) return null;
  const refused = hasCode(error, 'NOPERM');
  return (
    <p class={error instanceof OutOfDate ? 'notice error stale' : 'notice error'} role="alert">
      {refused && <strong>Not allowed: </strong>}
      {error instanceof OutOfDate && <strong>Out of date, loaded at {localTime(error.loadedAt)}: </strong>}
      {visible(error.message.slice(0, MESSAGE_CHARS_MAX))} {children}
    </p>
  );
}

/** A placeholder while data is loading, or the error if loading has failed. */
export function Pending({ of: { data, error, reload } }: { of: Loaded<unknown> }): VNode {
  return data === undefined && error === undefined ? (
    <p class="empty">Loading…</p>
  ) : (
    <Problem error={error}>
      {isRefusal(error) && (
        <button class="link" onClick={reload}>
          Try again
        </button>
      )}
    </Problem>
  );
}

/** Says what a list lacks. */
export function Gaps({ of: { data } }: { of: Loaded<Coverage> }): VNode {
  const { missing = [], hidden = 0 } = data ?? {};
  return (
    <>
      {missing.length > 0 && (
        <p class="notice warning">No data from {missing.join(', ')}, which did not respond.</p>
      )}
      {hidden > 0 && <p class="notice warning">You are not allowed to see {count(hidden)} of them.</p>}
    </>
  );
}

/**
 * Stands for an empty list. `children` say that there is nothing, which only current and complete data shows.
 */
export function Empty({
  of: { data, error },
  children,
}: {
  of: Loaded<Coverage & object>;
  children: ComponentChildren;
}): VNode {
  const isCertain = error === undefined && !data?.missing?.length && !data?.hidden;
  return <p class="empty">{isCertain ? children : 'Nothing to show, but the list may be incomplete.'}</p>;
}

/** Says that a list shows only the `first` of its `total` items, if so. */
export function Cut({ first, total }: { first: number; total: number }): VNode | null {
  return total > first ? <p class="muted">Only the first {count(first)} are shown.</p> : null;
}

/** Shows text in the notation of `bytes.ts`. Escapes are marked, so the user's own backslashes need none. */
export function Escaped({ text }: { text: string }): VNode {
  return <>{partsOf(text).map((part, at) => (at % 2 === 0 ? part : <mark>{part}</mark>))}</>;
}

/** A box with a value of any number of lines. */
export function Value({ name, bytes }: { name: string; bytes: string }): VNode {
  const text = useMemo(() => <Escaped text={shown(bytes, Infinity, true)} />, [bytes]);
  return (
    <pre class="data value" role="group" aria-label={name} tabIndex={0}>
      {text}
    </pre>
  );
}

/** Returns the time, and renders the component again every second. */
export function useNow(): number {
  const [, redraw] = useState({});
  useEffect(() => {
    const timer = setInterval(() => redraw({}), TICK_MS);
    return () => clearInterval(timer);
  }, []);
  return Date.now();
}

/** Shows the time that is left until `end`, in ms since 1970. */
export function Countdown({ end }: { end: number }): VNode {
  return <>in {duration(Math.max(0, end - useNow()))}</>;
}

/** A bar that visualizes the number next to it. */
export function Bar({ share, warns = false }: { share: number; warns?: boolean }): VNode {
  return (
    <span class={`bar ${warns && share > 0.9 ? 'error' : ''}`}>
      <span style={{ width: `${Math.min(100, 100 * share)}%` }} />
    </span>
  );
}

/** A table cell with a percentage and its bar. */
export function ShareCell({ part, total }: { part: number; total: number }): VNode {
  return (
    <td data-label="Share">
      {((100 * part) / total).toFixed(1)} %
      <Bar share={part / total} />
    </td>
  );
}

export function Fact({ name, children }: { name: string; children: ComponentChildren }): VNode {
  return (
    <div>
      <dt>{name}</dt>
      <dd>{children}</dd>
    </div>
  );
}

export function Table(props: {
  name: string;
  class: string;
  columns: readonly string[];
  children: ComponentChildren;
}): VNode {
  return (
    <table class={props.class} aria-label={props.name}>
      <thead>
        <tr>
          {props.columns.map((column) => (
            <th scope="col">{column}</th>
          ))}
        </tr>
      </thead>
      <tbody>{props.children}</tbody>
    </table>
  );
}

export function Choice<Value extends string>(props: {
  name: string;
  among: readonly Value[];
  value: Value;
  choose: (value: Value) => void;
}): VNode {
  return (
    <div class="choice" role="group" aria-label={props.name}>
      {props.among.map((value) => (
        <button aria-pressed={value === props.value} onClick={() => props.choose(value)}>
          {value}
        </button>
      ))}
    </div>
  );
}

/** A search field. `value` and the argument of `search` are byte strings. Escapes count only on request. */
export function Search(props: {
  name: string;
  placeholder: string;
  maxLength: number;
  value: string;
  search: (value: string) => void;
}): VNode {
  const { value } = props;
  const bytesIn = ({ text, escapes }: SearchText): string => (escapes ? parsed(text) : bytesOf(text));
  /** `null` unless the user has typed something that is not searched for yet. */
  const [typed, setTyped] = useState<SearchText | null>(null);
  /** Stays in the field, although the same bytes may be written differently. */
  const [searched, setSearched] = useState(searchTextOf(''));
  useEffect(() => {
    if (typed === null) return undefined;
    const timer = setTimeout(() => {
      props.search(bytesIn(typed));
      setSearched(typed);
      setTyped(null);
    }, TYPING_MS);
    return () => clearTimeout(timer);
  }, [typed]);
  const { text, escapes } = typed ?? (bytesIn(searched) === value ? searched : searchTextOf(value));
  return (
    <>
      <input
        class="grow"
        type="search"
        aria-label={props.name}
        placeholder={props.placeholder}
        maxLength={props.maxLength}
        {...LITERAL}
        value={text}
        onInput={({ currentTarget }) => setTyped({ text: currentTarget.value, escapes })}
      />
      {(escapes || hasEscapes(text)) && (
        <label class="inline" title="Read each \xHH as one byte">
          <input type="checkbox" checked={escapes} onChange={() => setTyped({ text, escapes: !escapes })} />
          Escapes
        </label>
      )}
    </>
  );
}

interface SearchText {
  readonly text: string;
  readonly escapes: boolean;
}

function searchTextOf(bytes: string): SearchText {
  const text = textOf(bytes);
  return text !== null && visible(text) === text
    ? { text, escapes: false }
    : { text: shown(bytes, Infinity), escapes: true };
}

/** `options` maps each value to its label. */
export function Select(props: {
  name: string;
  options: Readonly<Record<string, string>>;
  value: string;
  choose: (value: string) => void;
}): VNode {
  return (
    <select aria-label={props.name} onChange={({ currentTarget }) => props.choose(currentTarget.value)}>
      {Object.entries(props.options).map(([value, label]) => (
        <option value={value} selected={value === props.value}>
          {label}
        </option>
      ))}
    </select>
  );
}

export function Pager(props: {
  /** Starts at 1. */
  page: number;
  previous: () => void;
  next: (() => void) | null;
  /** Whether this page has no items. If it is the last, the list has shrunk, and the pager goes back. */
  isEmpty: boolean;
}): VNode | null {
  const { page, previous, next, isEmpty } = props;
  const isPastEnd = isEmpty && next === null && page > 1;
  useEffect(() => {
    if (isPastEnd) previous();
  }, [isPastEnd, page]);
  // The buttons do not use the `disabled` attribute, because a button would then lose the keyboard focus when
  // the last page is reached.
  return page === 1 && next === null ? null : (
    <div class="row pager">
      <button aria-disabled={page === 1} onClick={() => page > 1 && previous()}>
        Previous
      </button>
      <span class="muted" aria-live="polite">
        Page {page}
      </span>
      <button aria-disabled={next === null} onClick={() => next?.()}>
        Next
      </button>
    </div>
  );
}

/** Returns the cursor of the current page, and a function that draws the {@link Pager}. */
export function usePages<Cursor>(first: Cursor): [Cursor, (next: Cursor | null, isEmpty: boolean) => VNode] {
  const [trail, setTrail] = useState<readonly Cursor[]>([]);
  const cursor = trail.at(-1) ?? first;
  const buttons = (next: Cursor | null, isEmpty: boolean): VNode => (
    <Pager
      isEmpty={isEmpty}
      page={trail.length + 1}
      previous={() => setTrail(trail.slice(0, -1))}
      next={next === null ? null : () => next !== cursor && setTrail([...trail, next])}
    />
  );
  return [cursor, buttons];
}
