/**
 * The dialog that confirms every change, and the toast that reports the result. The rules of all dialogs are
 * here:
 *
 * - It names what it changes, and closes when the user goes to another URL.
 * - If its fields are untouched, it changes nothing.
 * - It drops a draft only after a question, and keeps it while its user signs in again.
 * - After a write without a response, it can only repeat that write: see `once.ts`.
 * - After a conflict, it shows what has changed, and overwrites that only on request.
 */
import { type ComponentChildren, type Context, createContext, type VNode } from 'preact';
import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks';
import { writeChannel } from '../base/api.ts';
import { hasCode } from '../base/errors.ts';
import { Once } from '../base/once.ts';
import { Draft, useLeaving } from './draft.ts';
import { keepFocus } from './focus.ts';
import { isComposing } from './typing.ts';
import { Problem, Value } from './widgets.tsx';

const NOTE_MS = 8000;
const REPLY_NOT_KEPT = 'The write has run, but its reply was not kept. Check the result.';

/** Returns the text in the field of this name. */
export type FormValues = (name: string) => string;

/**
 * Resolves to the message for the toast. If this rejects, the dialog stays open and shows the error. `closed`
 * is aborted with the dialog.
 */
export type Act = (values: FormValues, once: Once, closed: AbortSignal) => Promise<string>;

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
  readonly act: Act;
}

/** Another client has changed what the user saw. */
export class Conflict extends Error {
  /** The bytes that are stored now, if the conflict is about a value. */
  readonly current: string | null;
  readonly anyway: Act;

  constructor(message: string, current: string | null, anyway: Act) {
    super(message);
    this.current = current;
    this.anyway = anyway;
  }
}

/** Opens a dialog. */
export const Confirm: Context<(options: DialogOptions) => void> = createContext(
  (_options: DialogOptions) => {},
);

/** `user` is `null` while nobody is signed in. */
export function Dialogs({ user, children }: { user: string | null; children: ComponentChildren }): VNode {
  const [open, setOpen] = useState<{ options: DialogOptions; owner: string | null } | null>(null);
  const [note, setNote] = useState('');
  useEffect(() => {
    const timer = setTimeout(() => setNote(''), NOTE_MS);
    return () => clearTimeout(timer);
  }, [note]);
  useEffect(() => setNote(''), [user]);
  useEffect(keepFocus, []);
  const isForeign = open !== null && user !== null && user !== open.owner;
  useLayoutEffect(() => {
    if (isForeign) setOpen(null);
  }, [isForeign]);
  return (
    <Confirm.Provider value={(options) => setOpen({ options, owner: user })}>
      {children}
      {open !== null && !isForeign && (
        <Dialog
          key={open}
          options={open.options}
          isHidden={user === null}
          done={setNote}
          closed={() => setOpen(null)}
        />
      )}
      <div role="status">
        {open !== null && user === null ? (
          <p class="toast">Sign in as the same user to continue your unsaved change. Otherwise it is lost.</p>
        ) : (
          note !== '' && <p class="toast">{note}</p>
        )}
      </div>
    </Confirm.Provider>
  );
}

function Dialog(props: {
  options: DialogOptions;
  isHidden: boolean;
  done: (note: string) => void;
  closed: () => void;
}): VNode {
  const { options, isHidden, done } = props;
  const dialog = useRef<HTMLDialogElement>(null);
  const form = useRef<HTMLFormElement>(null);
  const draft = useRef<Draft>(null);
  const [{ once, closing }] = useState(() => ({
    once: new Once(writeChannel),
    closing: new AbortController(),
  }));
  /** The latest attempt. */
  const attempt = useRef<() => Promise<string>>(null);
  const [busy, setBusy] = useState(false);
  const [error, setError] = useState<Error>();
  /** Set while the user is asked about the draft. `afterwards` follows if it is discarded. */
  const [question, setQuestion] = useState<{ afterwards?: () => void } | null>(null);

  const hasDraft = (): boolean => draft.current?.isChanged === true;
  // Do not wait for the `close` event: it fires later, when the next dialog may already be open.
  const close = (): void => {
    if (closing.signal.aborted) return;
    closing.abort();
    dialog.current?.close();
    props.closed();
  };
  const cancel = (): void => {
    if (hasDraft()) setQuestion((asked) => (asked === null ? {} : null));
    else close();
  };
  useLayoutEffect(() => {
    draft.current = form.current && new Draft(form.current);
    // A browser lets a page refuse only some requests to close a dialog, but it can always take the key.
    const onKeyDown = (event: KeyboardEvent): void => {
      if (event.key !== 'Escape' || isComposing(event) || dialog.current?.open !== true) return;
      event.preventDefault();
      cancel();
    };
    addEventListener('keydown', onKeyDown, { signal: closing.signal });
    return () => closing.abort();
  }, []);
  useLayoutEffect(() => {
    if (!isHidden) dialog.current?.showModal();
    else if (hasDraft()) dialog.current?.close();
    else close();
  }, [isHidden]);
  const { isUndecided } = once;
  useLayoutEffect(() => (isUndecided && form.current ? lockFields(form.current) : undefined), [isUndecided]);
  useLeaving(hasDraft, close, (afterwards) => setQuestion({ afterwards }));

  const submit = async (act: Act): Promise<void> => {
    if (busy || form.current?.reportValidity() !== true) return;
    if (draft.current?.isUntouched === true) {
      done('Nothing was entered, so nothing is changed.');
      return close();
    }
    const values = valuesOf(form.current);
    if (attempt.current === null || !once.isUndecided)
      attempt.current = () => act(values, once, closing.signal);
    setBusy(true);
    setError(undefined);
    setQuestion(null);
    try {
      const note = await attempt
        .current()
        .catch((failure: unknown) =>
          hasCode(failure, 'APPLIED') ? REPLY_NOT_KEPT : Promise.reject(failure),
        );
      done(note);
      close();
    } catch (failure) {
      if (closing.signal.aborted) done(`Failed: ${(failure as Error).message}`);
      setError(failure as Error);
      setBusy(false);
    }
  };
  /** The browser has closed the dialog, as for the Back button of a phone. */
  const onClose = (): void => {
    if (closing.signal.aborted || isHidden || dialog.current?.open !== false) return;
    dialog.current.showModal();
    cancel();
  };
  return (
    <dialog ref={dialog} class="card" aria-labelledby="dialog-title" onClose={onClose}>
      <form
        ref={form}
        class="stack"
        onKeyDown={(event) => {
          if (event.key === 'Enter' && (event.ctrlKey || event.metaKey) && !isComposing(event))
            event.currentTarget.requestSubmit();
        }}
        // What is typed now would not be sent.
        onBeforeInput={(event) => busy && event.preventDefault()}
        onSubmit={(event) => {
          event.preventDefault();
          void submit(options.act);
        }}
      >
        <hgroup id="dialog-title">
          <h2>{options.title}</h2>
          {options.subject && <p>{options.subject}</p>}
        </hgroup>
        {options.body}
        <Problem error={error}>{isUndecided && 'Retry finds out, and does not apply it twice.'}</Problem>
        {error instanceof Conflict && error.current !== null && (
          <div>
            <h3>Stored now</h3>
            <Value name="Stored now" bytes={error.current} />
          </div>
        )}
        {question !== null ? (
          <Question
            isSent={busy || isUndecided}
            keep={() => {
              setQuestion(null);
              form.current?.querySelector<HTMLElement>('textarea, input:not([type=hidden])')?.focus();
            }}
            discard={() => {
              close();
              question.afterwards?.();
            }}
          />
        ) : (
          <div class="row end">
            <button type="button" onClick={cancel}>
              {busy ? (options.stoppable ? 'Stop' : 'Hide') : 'Cancel'}
            </button>
            {error instanceof Conflict && (
              <button key="anyway" type="button" class="danger" onClick={() => void submit(error.anyway)}>
                {options.verb} anyway
              </button>
            )}
            <button key="submit" class={options.danger ? 'primary danger' : 'primary'} aria-disabled={busy}>
              {busy ? 'Working…' : isUndecided ? 'Retry' : options.verb}
            </button>
          </div>
        )}
      </form>
    </dialog>
  );
}

/** Returns the function that unlocks them. Text is only read-only, so that a draft can still be copied. */
function lockFields(form: HTMLFormElement): () => void {
  const texts = form.querySelectorAll('textarea, input');
  const choices = form.querySelectorAll('select[name], [type=checkbox]');
  const setLocked = (isLocked: boolean): void => {
    for (const field of texts) field.toggleAttribute('readonly', isLocked);
    for (const field of choices) field.toggleAttribute('disabled', isLocked);
  };
  setLocked(true);
  return () => setLocked(false);
}

/** `isSent`: the draft is in a write whose outcome is not known, so it is too late to discard it. */
function Question({
  isSent,
  keep,
  discard,
}: {
  isSent: boolean;
  keep: () => void;
  discard: () => void;
}): VNode {
  const safe = useRef<HTMLButtonElement>(null);
  useLayoutEffect(() => safe.current?.focus(), []);
  return (
    <div class="row end">
      <strong class="grow" role="alert">
        {isSent
          ? 'The change may still be applied if you close this dialog.'
          : 'Discard what you have entered?'}
      </strong>
      <button type="button" class="danger" onClick={discard}>
        {isSent ? 'Close anyway' : 'Discard'}
      </button>
      <button type="button" class="primary" ref={safe} onClick={keep}>
        {isSent ? 'Keep open' : 'Keep editing'}
      </button>
    </div>
  );
}

export function valuesOf(form: HTMLFormElement): FormValues {
  const data = new FormData(form);
  return (name) => (data.get(name) as string | null) ?? '';
}
