/** Keeps browsers and input methods from changing or submitting what the user types. */

/**
 * The attributes of a field for data. Preact would assign "off" to the Boolean property `autocorrect`, which
 * turns it on; with a capital C, it sets the attribute.
 */
export const LITERAL = {
  autocomplete: 'off',
  autocapitalize: 'off',
  autoCorrect: 'off',
  spellcheck: false,
} as const;

const INPUT_METHOD_KEY_CODE = 229;

/** Whether the key belongs to an input method. Safari ends a composition before the key that confirms it. */
export function isComposing(event: KeyboardEvent): boolean {
  return event.isComposing || event.keyCode === INPUT_METHOD_KEY_CODE;
}
