/**
 * Reads the settings in the table of `config.ts` from flags and environment variables.
 *
 * A flag overrides a variable, and a variable overrides the default. A secret may also be read from a file,
 * named by the variable with the suffix `_FILE`, because containers provide secrets as files.
 */
import { settingMistake } from '../formats/typing-mistakes.ts';
import { CommonSubsequence } from '../store/base/common-subsequence.ts';
import { readSecretFile } from './secret-text.ts';
import { PORT_MAX, portOf } from './addresses.ts';
import { ConfigError, InvalidValue, readFlag, readPath } from './config-values.ts';
import { checkCombinations } from './config-checks.ts';
import {
  type Config,
  type Setting,
  SETTINGS,
  variableOf,
  VARIABLE_PREFIX,
  HTTP_PORT_OFFSET,
} from './config.ts';

type Environment = Readonly<Record<string, string | undefined>>;

/**
 * Parses and validates all settings. `flags` holds the argument of each flag, keyed by field name (`true` for
 * a boolean flag that was passed). Throws a {@link ConfigError} for the first problem.
 */
export function readConfig(
  flags: Readonly<Partial<Record<keyof Config, string | true>>>,
  environment: Environment,
): Config {
  const names = Object.keys(SETTINGS) as (keyof Config)[];
  // A setting without a default is `null` unless it is specified. The defaults of `httpUrl` and `httpPort`
  // depend on other settings, and are filled in below.
  const given: Partial<Record<keyof Config, unknown>> = {};
  for (const name of names) {
    const setting: Setting<unknown> = SETTINGS[name];
    const { defaultWith } = setting;
    const row = defaultWith?.applies(given as Config) ? { ...setting, default: defaultWith.value } : setting;
    given[name] = readSetting(row, flags[name], environment);
  }
  const read = given as Omit<Config, 'httpPort'> & { readonly httpPort: number | null };
  const httpUrl = read.httpUrl ?? read.peers?.find(({ id }) => id === read.id)?.url ?? null;
  const config = { ...read, httpUrl, httpPort: read.httpPort ?? defaultHttpPort(read.port, httpUrl) };
  checkCombinations(config);
  return config;
}

/** Reads one setting, for a command that needs no others; `null` when it is not given. */
export function readOne<Name extends keyof Config>(
  name: Name,
  flag: string | true | undefined,
  environment: Environment,
): NonNullable<Config[Name]> | null {
  return readSetting(SETTINGS[name], flag, environment);
}

function defaultHttpPort(port: number, httpUrl: string | null): number {
  if (httpUrl !== null) return portOf(httpUrl);
  if (port === 0) return 0;
  if (port + HTTP_PORT_OFFSET > PORT_MAX) {
    throw new ConfigError(
      `--port: ${port} is too high for the default HTTP port, ${port} + ${HTTP_PORT_OFFSET}; specify --http-port`,
    );
  }
  return port + HTTP_PORT_OFFSET;
}

function readSetting<Value>(
  setting: Setting<Value>,
  flag: string | true | undefined,
  environment: Environment,
): Value | null {
  const given =
    flag === undefined
      ? fromEnvironment(setting, environment)
      : { from: `--${setting.flag}`, text: String(flag) };
  const found =
    given ?? (setting.default === undefined ? null : { from: 'the default', text: setting.default });
  if (found === null) return null;
  if (setting.secret !== true) return readFlag(found.from, found.text, setting.read);
  try {
    return setting.read(found.text);
  } catch (error) {
    if (!(error instanceof InvalidValue)) throw error;
    throw new ConfigError(`${found.from}: the value ${error.message}`);
  }
}

/**
 * Reads a setting from its variable. An empty variable counts as unset, because Compose files turn unset
 * variables into empty ones.
 */
function fromEnvironment(
  setting: Setting<unknown>,
  environment: Environment,
): { from: string; text: string } | null {
  const variable = variableOf(setting);
  const given = variableIn(environment, variable);
  const text = isSetByKubernetes(variable, given) ? '' : given;
  const file = setting.secret === true ? variableIn(environment, `${variable}_FILE`) : '';
  if (file === '') return text === '' ? null : { from: variable, text };
  if (text !== '') throw new ConfigError(`${variable} and ${variable}_FILE are both set; keep one of them`);
  const from = `${variable}_FILE`;
  readFlag(from, file, readPath);
  try {
    return { from, text: readSecretFile(file).trim() };
  } catch (error) {
    throw new ConfigError(`${from}: ${JSON.stringify(file)} can't be read (${String(error)})`);
  }
}

/** Returns the value of a variable; the empty string if it is not set. */
function variableIn(environment: Environment, variable: string): string {
  const text = environment[variable];
  if (text !== undefined) return text;
  // Some loaders keep the byte order mark of an environment file, or a space before "=", in the name.
  const garbled = Object.keys(environment).find((name) => name.trim() === variable);
  if (garbled === undefined) return '';
  throw new ConfigError(`${variable}: the name of the variable ${settingMistake(garbled)}`);
}

/** Returns warnings about `KVORUM_` variables that match no setting and are most likely misspelt. */
export function unknownVariables(environment: Environment): string[] {
  const known = Object.values(SETTINGS).flatMap((setting) => {
    const variable = variableOf(setting);
    return setting.secret === true ? [variable, `${variable}_FILE`] : [variable];
  });
  return Object.entries(environment).flatMap(([name, text = '']) => {
    if (!name.toUpperCase().startsWith(VARIABLE_PREFIX) || known.includes(name)) return [];
    if (text === '' || isSetByKubernetes(name, text)) return [];
    const similar = mostSimilar(name.toUpperCase(), known);
    const remedy = similar === null ? 'see docs/reference/configuration.md' : `did you mean ${similar}?`;
    return [`${name} is not a setting and is ignored; ${remedy}`];
  });
}

/**
 * Returns the name that has the most characters in common with `name`, in order; `null` when these are less
 * than three in four.
 */
function mostSimilar(name: string, known: readonly string[]): string | null {
  const own = name.slice(VARIABLE_PREFIX.length);
  let [best, most]: [string | null, number] = [null, 0.75];
  for (const candidate of known) {
    const other = candidate.slice(VARIABLE_PREFIX.length);
    const similarity = (2 * new CommonSubsequence(own, other).length) / (own.length + other.length);
    if (similarity >= most) [best, most] = [candidate, similarity];
  }
  return best;
}

/**
 * Whether Kubernetes or Docker has set the variable. For a Service called "kvorum" or "kvorum-…", Kubernetes
 * gives every pod of the namespace variables like KVORUM_SERVICE_HOST, KVORUM_PORT=tcp://10.96.0.10:6380 and
 * KVORUM_PORT_6380_TCP_ADDR. Links between containers of Docker do the same.
 */
function isSetByKubernetes(variable: string, text: string): boolean {
  return (
    /_SERVICE_(?:HOST|PORT(?:_\w+)?)$|_PORT_\d+_(?:TCP|UDP|SCTP)(?:_(?:PROTO|PORT|ADDR))?$/.test(variable) ||
    (variable.endsWith('_PORT') && /^(?:tcp|udp|sctp):\/\//.test(text))
  );
}
