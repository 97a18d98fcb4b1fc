/** What the user has entered into a dialog, and the ways in which leaving the page would lose it. */
import { useLayoutEffect } from 'preact/hooks';
import { guardRoute } from '../base/route.ts';

/** Secrets and typed confirmations are not worth a question. */
const DRAFT_FIELDS = 'input[name]:not([type=password], [data-confirms])';

export class Draft {
  readonly #form: HTMLFormElement;
  readonly #initial: ReadonlyMap<string, string>;
  #hasTyped = false;

  constructor(form: HTMLFormElement) {
    this.#form = form;
    this.#initial = this.#values();
    form.addEventListener('input', ({ target }) => {
      if (!(target instanceof HTMLSelectElement)) this.#hasTyped = true;
    });
  }

  get isChanged(): boolean {
    return [...this.#values()].some(([name, value]) => value !== (this.#initial.get(name) ?? ''));
  }

  /**
   * Whether the form has something to fill in, and the user has not. Typing and erasing gives an empty value.
   */
  get isUntouched(): boolean {
    return this.#initial.size > 0 && !this.#hasTyped && !this.isChanged;
  }

  #values(): Map<string, string> {
    const fields = [...this.#form.querySelectorAll<HTMLInputElement>(DRAFT_FIELDS)];
    return new Map(
      fields.map(({ name, type, checked, value }) => [name, type === 'checkbox' && !checked ? '' : value]),
    );
  }
}

/**
 * Calls `leave` when the user goes to another URL of the console. While `hasDraft`, the page stays instead,
 * and `ask` gets the function that completes the navigation. The browser itself asks before it unloads.
 */
export function useLeaving(hasDraft: () => boolean, leave: () => void, ask: (go: () => void) => void): void {
  useLayoutEffect(
    () =>
      guardRoute((go) => {
        const mayLeave = !hasDraft();
        if (mayLeave) leave();
        else ask(go);
        return mayLeave;
      }),
    [],
  );
  useLayoutEffect(() => {
    const onBeforeUnload = (event: Event): void => {
      if (hasDraft()) event.preventDefault();
    };
    addEventListener('beforeunload', onBeforeUnload);
    return () => removeEventListener('beforeunload', onBeforeUnload);
  }, []);
}
