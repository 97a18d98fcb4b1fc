/** JSON is handled token by token, because parsing and printing it would round long numbers. */

const INDENT_MAX = 20;
const STRING = /"(?:\\.|[^"\\])*"/;
const LAYOUT = new RegExp(String.raw`${STRING.source}|\{\}|\[\]|[{}[\],:]|\s+`, 'g');
const STRING_OR_NUMBER = new RegExp(String.raw`${STRING.source}|-?\d[\d.eE+-]*`, 'g');
const NAMES = new RegExp(String.raw`^\$(?:\.[^.[*]+|\[(?:${STRING.source}|'(?:\\.|[^'\\])*')\])*$`);
/** A document stores the integers outside this range as floats. */
const [INTEGER_MIN, INTEGER_MAX] = [-(2n ** 63n), 2n ** 64n - 1n];

/** Returns `null` for text that is no JSON object or array. */
export function indented(text: string): string | null {
  try {
    if (typeof JSON.parse(text) !== 'object') return null;
  } catch {
    return null;
  }
  let depth = 0;
  const line = (step: number): string => `\n${'  '.repeat(Math.min(INDENT_MAX, (depth += step)))}`;
  return text.replaceAll(LAYOUT, (token) => {
    if (token === '{' || token === '[') return token + line(1);
    if (token === '}' || token === ']') return line(-1) + token;
    return token === ',' ? token + line(0) : token === ':' ? ': ' : token.trim();
  });
}

/** Returns the text, or throws if a document would round one of its integers. */
export function exactJson(text: string): string {
  const rounded = (text.match(STRING_OR_NUMBER) ?? []).find(
    (token) => /^-?\d+$/.test(token) && (BigInt(token) < INTEGER_MIN || BigInt(token) > INTEGER_MAX),
  );
  if (rounded === undefined) return text;
  throw new Error(
    `${rounded} would be rounded, because it has more than 64 bits. Put it in quotes, or append .0 to accept that.`,
  );
}

/** Returns a path in the form that starts with `$`, for which a command replies with all matches. */
export function rootedPath(path: string): string {
  if (path === '' || path === '.') return '$';
  return path.startsWith('$') ? path : `$${/^[.[]/.test(path) ? '' : '.'}${path}`;
}

export function memberPath(path: string, name: string): string {
  return `${path}["${name.replaceAll(/["\\]/g, '\\$&')}"]`;
}

/** Whether a rooted path has only names of members, so that no other change makes it match another value. */
export function hasOnlyNames(path: string): boolean {
  return NAMES.test(path);
}
