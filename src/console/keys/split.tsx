/**
 * A layout with the list of keys next to the view of the open key. A narrow screen shows only the list or
 * only the key.
 */
import type { ComponentChildren, VNode } from 'preact';
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { changeParams, LINKED_BYTES_MAX, type Params } from '../base/route.ts';
import { KeyView } from './key-view.tsx';

/** The open key of a page, which the URL holds unless its name is too long. */
export function useOpenKey(page: string, params: Params): [string | null, (key: string | null) => void] {
  const [unlinked, setUnlinked] = useState<string | null>(null);
  const setOpen = (key: string | null): void => {
    const isLinked = key !== null && key.length <= LINKED_BYTES_MAX;
    setUnlinked(isLinked ? null : key);
    changeParams(page, { key: isLinked ? key : undefined });
  };
  return [params['key'] ?? unlinked, setOpen];
}

export function Split({
  open,
  setOpen,
  changed,
  children,
}: {
  open: string | null;
  setOpen: (key: string | null) => void;
  changed: () => void;
  children: ComponentChildren;
}): VNode {
  /** Where the focus returns to when the key is closed. */
  const opener = useRef<HTMLElement>(null);
  useLayoutEffect(() => {
    if (open === null) opener.current?.focus();
  }, [open]);
  return (
    <div class={open === null ? 'split' : 'split open'}>
      <section
        class="card stack"
        aria-label="List of keys"
        onFocusIn={({ target }) => (opener.current = target as HTMLElement)}
      >
        {children}
      </section>
      <section class="card stack" aria-label="Open key">
        {open === null ? (
          <p class="empty">Choose a key to see and change its value.</p>
        ) : (
          <KeyView key={open} name={open} setOpen={setOpen} changed={changed} />
        )}
      </section>
    </div>
  );
}
