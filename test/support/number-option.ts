/**
 * Returns the number passed as `--name`. Throws unless it is above 0, because a run of zero length would pass
 * without testing anything.
 */
export function numberOption(name: string, text: string): number {
  const number = Number(text);
  if (number > 0 && number < Infinity) return number;
  throw new Error(`--${name} '${text}' is not a number above 0: write --${name} 10, for example`);
}
