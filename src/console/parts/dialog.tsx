/**
 * The dialog that confirms every change, and the toast that reports the result. A dialog names what it
 * changes, and closes when the user goes to another URL.
 */
import { type ComponentChildren, type Context, createContext, type VNode } from 'preact';
import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks';
import { keepFocus } from './focus.ts';
import { Problem } from './widgets.tsx';

const NOTE_MS = 8000;

/** Returns the text in the field of this name. */
export type FormValues = (name: string) => string;

export interface DialogOptions {
  readonly title: string;
  /** What the action applies to, unless the title says it. */
  readonly subject?: ComponentChildren;
  readonly body: ComponentChildren;
  /** The label of the submit button. */
  readonly verb: string;
  readonly danger?: boolean;
  /** Whether closing the dialog stops the action. */
  readonly stoppable?: boolean;
  /** Resolves to the message for the toast. If this rejects, the dialog stays open and shows the error. */
  readonly act: (values: FormValues) => Promise<string>;
}

/** Opens a dialog. */
export const Confirm: Context<(options: DialogOptions) => void> = createContext(
  (_options: DialogOptions) => {},
);

export function Dialogs({ children }: { children: ComponentChildren }): VNode {
  const [options, setOptions] = useState<DialogOptions | null>(null);
  const [note, setNote] = useState('');
  useEffect(() => {
    const timer = setTimeout(() => setNote(''), NOTE_MS);
    return () => clearTimeout(timer);
  }, [note]);
  useEffect(keepFocus, []);
  return (
    <Confirm.Provider value={setOptions}>
      {children}
      {options !== null && <Dialog options={options} done={setNote} closed={() => setOptions(null)} />}
      <div role="status">{note !== '' && <p class="toast">{note}</p>}</div>
    </Confirm.Provider>
  );
}

function Dialog({
  options,
  done,
  closed,
}: {
  options: DialogOptions;
  done: (note: string) => void;
  closed: () => void;
}): VNode {
  const dialog = useRef<HTMLDialogElement>(null);
  const [busy, setBusy] = useState(false);
  const [error, setError] = useState<Error>();
  useLayoutEffect(() => dialog.current?.showModal(), []);
  // Do not wait for the `close` event: it fires later, when the next dialog may already be open.
  const close = (): void => {
    if (dialog.current === null) return;
    dialog.current.close();
    closed();
  };
  useLayoutEffect(() => {
    // The page's own events, such as that of a delayed search, are not trusted.
    const left = ({ isTrusted }: Event): void => (isTrusted ? close() : undefined);
    addEventListener('hashchange', left);
    return () => removeEventListener('hashchange', left);
  }, []);
  const submit = async (values: FormValues): Promise<void> => {
    if (busy) return;
    setBusy(true);
    setError(undefined);
    try {
      done(await options.act(values));
      close();
    } catch (failure) {
      if (dialog.current === null) done(`Failed: ${(failure as Error).message}`);
      setError(failure as Error);
      setBusy(false);
    }
  };
  return (
    <dialog ref={dialog} class="card" aria-labelledby="dialog-title" onCancel={close}>
      <form
        class="stack"
        onKeyDown={({ key, ctrlKey, metaKey, currentTarget }) =>
          key === 'Enter' && (ctrlKey || metaKey) && currentTarget.requestSubmit()
        }
        onSubmit={(event) => void submit(formValuesOf(event))}
      >
        <hgroup id="dialog-title">
          <h2>{options.title}</h2>
          {options.subject && <p>{options.subject}</p>}
        </hgroup>
        {options.body}
        <Problem error={error} />
        <div class="row end">
          <button type="button" onClick={close}>
            {busy ? (options.stoppable ? 'Stop' : 'Hide') : 'Cancel'}
          </button>
          <button class={options.danger ? 'primary danger' : 'primary'} aria-disabled={busy}>
            {busy ? 'Working…' : options.verb}
          </button>
        </div>
      </form>
    </dialog>
  );
}

/** Prevents the default submission of a form, and returns its values. */
export function formValuesOf(event: Event): FormValues {
  event.preventDefault();
  const data = new FormData(event.currentTarget as HTMLFormElement);
  return (name) => (data.get(name) as string | null) ?? '';
}
