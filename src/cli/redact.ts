/**
 * Hides the credentials of URLs in the CLI's messages. A password may contain any character, so its end
 * cannot be recognised inside a message. It is taken from the arguments and variables instead.
 */

/** Each matches the text before a secret, the secret, and the text after it. */
const CREDENTIALS: readonly RegExp[] = [
  // scheme://user:password@host, or only a password as for redis-cli. A path keeps one of the slashes.
  /(?<=:\/?)(\/)([^/:]*:.*|[^/:]+)(@)/gs,
  // user:password@host:port
  /^[^/:]*(:)(?!\/\/)(.+)(@)(?=[^@/]+:\d)/gs,
  /([?&,;](?:password|pass|pwd|secret|token)=)([^&]+)()/gi,
];
/** The variables that kvorum reads. */
const VARIABLE = /^(?:KVORUM|AWS)_/;

/** Splits a list of URLs at its commas, except for those that may be part of a password. */
export function splitUrls(text: string): string[] {
  const hasCredentials = CREDENTIALS.some((pattern) => text.search(pattern) !== -1);
  return text.split(hasCredentials ? /,(?=\s*(?:[\w.-]+=)?\w+:\/\/)/ : ',');
}

export function redact(text: string, { argv, env }: Pick<NodeJS.Process, 'argv' | 'env'> = process): string {
  if (!/[@=]/.test(text)) return text;
  const variables = Object.keys(env).flatMap((name) => (VARIABLE.test(name) ? (env[name] ?? []) : []));
  const matches = [...argv, ...variables]
    .flatMap(splitUrls)
    .flatMap((input) => CREDENTIALS.flatMap((pattern) => [...input.matchAll(pattern)]));
  let redacted = text;
  // Messages show a value as it is, quoted, or as a normalised path.
  for (const [, before, secret = '', after] of matches)
    for (const form of [secret, JSON.stringify(secret).slice(1, -1), secret.replaceAll(/\/+/g, '/')])
      redacted = redacted.replaceAll(`${before}${form}${after}`, `${before}(redacted)${after}`);
  return redacted;
}

/** Also omits the value of an unknown option, such as `--pasword=…`, or `-a…` as for redis-cli. */
export function redactUsageError(text: string): string {
  return redact(text).replace(/(unknown option '(?:-[\w-]+=|-[ap])).+'/s, "$1…'");
}
