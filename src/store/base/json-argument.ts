/** Returns JSON with one byte per character, as in an argument: characters above U+00FF are escaped. */
export function jsonArgument(value: unknown): string {
  return JSON.stringify(value).replace(
    /[\u0100-\uffff]/g,
    (one) => `\\u${one.charCodeAt(0).toString(16).padStart(4, '0')}`,
  );
}
