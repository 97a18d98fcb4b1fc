/** The syntax of `kvorum.env`, which systemd reads. */

/** Reads `NAME=value` lines. As in systemd, and unlike in Node's `parseEnv`, a value may contain `#`. */
export function variablesOf(text: string): Record<string, string> {
  const lines = text.matchAll(/^[ \t]*(\w+)[ \t]*=[ \t]*(["']?)(.*?)\2[ \t]*$/gm);
  return Object.fromEntries(Array.from(lines, ([, name = '', , value = '']) => [name, value]));
}

/** Returns the number of the first line that only a shell would understand; 0 if there is none. */
export function shellLineIn(text: string): number {
  return (
    1 +
    text.split('\n').findIndex((line) => /^\s*(?:\w+\s+\w+\s*=|\$env:|\w+=[^\s"']*\s+AWS_\w+=)/i.test(line))
  );
}
