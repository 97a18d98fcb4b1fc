/**
 * Sorts the directives of a configuration file into the settings of this node, which `read.ts` parses,
 * and the replicated settings and users, for `cluster/declarations.ts`. Of two lines for one setting, the
 * later counts.
 */
import { existsSync, globSync } from 'node:fs';
import { basename, dirname, isAbsolute, relative, resolve } from 'node:path';
import { isUrl } from '../../backup/location.ts';
import { toText } from '../../formats/text.ts';
import { isAddress, pathMistake } from '../../formats/typing-mistakes.ts';
import { splitWords } from '../../store/base/split-words.ts';
import { type Setting as ReplicatedSetting, settings } from '../../store/replicated/settings.ts';
import { whyFixed } from '../../store/replicated/tuning.ts';
import { type Line, linesOf } from './lines.ts';
import {
  hostAmong,
  isIgnored,
  mayMatter,
  modernName,
  NO_CLIENT_CERTIFICATES,
  REDIS_LOG_LEVELS,
  RENAMED,
  whyUnmet,
} from './redis-directives.ts';
import { ConfigError, InvalidValue, readBackupTarget, readPath } from './values.ts';
import { type Setting, SETTINGS } from './config.ts';
import { mostSimilar } from './similar-name.ts';

/** The unparsed value of a node's setting. */
export interface FileValue {
  /** The line and the directive, for messages. */
  readonly from: string;
  readonly text: string;
  /** Whether `text` is the path of a file with the secret. */
  readonly isSecretFile: boolean;
  /** For a relative `dir`: its path from the working directory. */
  readonly relativeDir?: string;
}

/** The replicated state that a file declares, by name. */
export interface Declared {
  readonly settings: ReadonlyMap<string, { readonly location: string; readonly value: string }>;
  readonly users: ReadonlyMap<string, { readonly location: string; readonly rules: readonly string[] }>;
}

export interface ConfigFile extends Declared {
  readonly path: string;
  /** Whether the file has `user` lines or names an ACL file, even an empty one. */
  readonly declaresUsers: boolean;
  /** Whether the file's name or one of its directives is of Redis or Valkey. */
  readonly isForRedis: boolean;
  /** By flag. */
  readonly values: ReadonlyMap<string, FileValue>;
  /** The directives without an effect, with their values. */
  readonly ignored: ReadonlyMap<string, string>;
  readonly warnings: readonly string[];
  /** Errors for a new node. An existing node, which has run with these lines, only warns about them. */
  readonly unmet: readonly string[];
  /** The directives as they are written, also those of included files. */
  readonly lines: readonly string[];
  /** The files that were read. */
  readonly paths: readonly string[];
}

interface Directive {
  readonly location: string;
  readonly name: string;
  /** Byte strings. */
  readonly words: readonly string[];
  /** The directory of the file that has the line. */
  readonly folder: string;
}

/** The settings of a node by directive. As with the variables, a secret has a second one for its file. */
export const DIRECTIVES: ReadonlyMap<string, Setting<unknown>> = new Map(
  Object.values<Setting<unknown>>(SETTINGS).flatMap((setting) =>
    [setting.flag, ...(setting.secret ? [`${setting.flag}-file`] : [])].map(
      (name) => [name, setting] as const,
    ),
  ),
);

/** The names that a misspelt directive may stand for. */
const OWN_NAMES = [...DIRECTIVES.keys(), ...RENAMED.keys(), ...settings.keys(), 'aclfile', 'include', 'user'];
const NAME = /^[a-z][\w.-]*$/;

const PROBLEMS_SHOWN_MAX = 20;

/** As UTF-8. Text that is copied from a web page often has it. */
const NO_BREAK_SPACE = '\xc2\xa0';
const HAS_NO_BREAK_SPACE =
  'has a no-break space, which does not separate words; replace it with an ordinary space';

/** Throws a {@link ConfigError} with one line for each directive that can't be used. */
export function readConfigFile(path: string, readLines: typeof linesOf = linesOf): ConfigFile {
  return new FileReader(path, readLines);
}

class FileReader implements ConfigFile {
  readonly path: string;
  readonly values = new Map<string, FileValue>();
  readonly settings = new Map<string, { location: string; value: string }>();
  readonly users = new Map<string, { location: string; rules: string[] }>();
  readonly ignored = new Map<string, string>();
  readonly warnings: string[] = [];
  readonly unmet: string[] = [];
  readonly lines: string[] = [];
  readonly paths: string[] = [];
  readonly #readLines: typeof linesOf;
  readonly #directives: Directive[] = [];
  readonly #problems: string[] = [];
  /** Redis makes `dir` its working directory, so the paths in its directives are relative to that. */
  #redisDirectory = '.';

  constructor(path: string, readLines: typeof linesOf) {
    this.path = path;
    this.#readLines = readLines;
    // A stray argument may be the second word of an unquoted secret.
    const shown = path.endsWith('.conf') || existsSync(path) ? path : 'that an argument names';
    this.#attempt(`the configuration file ${shown}`, () => this.#collect(path, []));
    for (const each of this.#directives)
      this.#attempt(`${each.location}: ${each.name}`, () => this.#apply(each));
    const certificate = this.#last('tls-cert-file');
    if (certificate !== undefined && this.values.has('tls-cert') && !this.#last('tls-auth-clients'))
      this.#problems.push(
        `${certificate.location}: Redis assumes "tls-auth-clients yes", but ${NO_CLIENT_CERTIFICATES}`,
      );
    if (this.#problems.length > 0)
      throw new ConfigError(this.#problems.slice(0, PROBLEMS_SHOWN_MAX).join('\n'));
  }

  get declaresUsers(): boolean {
    return this.users.size > 0 || (this.#last('aclfile')?.words[0] ?? '') !== '';
  }

  get isForRedis(): boolean {
    return (
      /redis|valkey/i.test(basename(this.path)) ||
      this.#directives.some(({ name }) => RENAMED.has(name) || isIgnored(name, ''))
    );
  }

  #attempt(subject: string, step: () => void): void {
    try {
      step();
    } catch (error) {
      if (!(error instanceof InvalidValue)) throw error;
      this.#problems.push(`${subject} ${error.message}`);
    }
  }

  #linesOf(path: string): Line[] {
    this.paths.push(resolve(path));
    return this.#readLines(path);
  }

  #last(name: string): Directive | undefined {
    return this.#directives.findLast((each) => each.name === name);
  }

  /** Lists the directives of a file and of those that it includes. `outer`: the files that include it. */
  #collect(path: string, outer: readonly string[]): void {
    if (outer.includes(resolve(path))) throw new InvalidValue('makes a file include itself; remove it');
    for (const { location, text } of this.#linesOf(path)) {
      this.lines.push(text);
      const [first, ...words] = splitWords(text) ?? [];
      if (first === undefined) {
        this.#problems.push(`${location}: the quotes do not match; close each one, and put a space after it`);
        continue;
      }
      if (first.includes(NO_BREAK_SPACE)) {
        this.#problems.push(`${location}: the line ${HAS_NO_BREAK_SPACE}`);
        continue;
      }
      const name = modernName(first.toLowerCase());
      if (name === 'dir') this.#redisDirectory = pathIn(this.#redisDirectory, toText(words[0] ?? ''));
      if (name !== 'include') this.#directives.push({ location, name, words, folder: dirname(path) });
      else
        this.#attempt(`${location}: include`, () => {
          const pattern = single(words);
          const isBeside =
            this.#last('dir') === undefined && globSync(pattern, { cwd: dirname(path) }).length > 0;
          const cwd = isBeside ? dirname(path) : this.#redisDirectory;
          const paths = /[*?[]/.test(pattern) ? globSync(pattern, { cwd }).sort() : [pattern];
          if (paths.length === 0) this.warnings.push(`${location}: include matches no file`);
          for (const each of paths) this.#collect(resolve(cwd, each), [...outer, resolve(path)]);
        });
    }
  }

  #apply(directive: Directive): void {
    const { location, name, words } = directive;
    const own = DIRECTIVES.get(RENAMED.get(name) ?? name);
    const replicated = settings.get(name);
    const value = toText(words.join(' '));
    const unmet = whyUnmet(name, value);
    if (unmet !== null && directive === this.#last(name)) this.unmet.push(`${location}: ${name} ${unmet}`);
    if (isIgnored(name, value)) this.ignored.set(name, value);
    else if (own !== undefined) this.#setOwn(directive, own);
    else if (replicated !== undefined) this.#setReplicated(directive, replicated);
    else if (name === 'user') this.#addUser(location, words);
    else if (name !== 'aclfile') this.#judgeUnknown(directive, value);
    else if (single(words) !== '' && directive === this.#last(name))
      for (const line of this.#linesOf(resolve(this.#redisDirectory, value))) this.#addAclLine(line);
  }

  /** Only a file of Redis has a reason for an unknown directive: it may be of a newer release. */
  #judgeUnknown({ location, name, words }: Directive, value: string): void {
    // Anything else may be a secret that has slipped onto a line of its own.
    const isDirective = NAME.test(name) && words.length > 0;
    const subject = `${location}: ${isDirective ? name : 'the directive'}`;
    const similar = mostSimilar(name.replace(/[=:].*/, ''), OWN_NAMES);
    if (similar !== null)
      this.#problems.push(`${subject} is not known; did you mean "${similar} <value>"? If not, remove it`);
    else if (isDirective && this.isForRedis && !mayMatter(name, words)) {
      this.ignored.set(name, value);
      this.warnings.push(`${subject} is not known, and has no effect; correct or remove it`);
    } else this.#problems.push(`${subject} ${whyRejected(name)}`);
  }

  #setOwn(directive: Directive, { flag, read, secret, repeats }: Setting<unknown>): void {
    const { location, name, folder } = directive;
    const isOfRedis = RENAMED.has(name);
    const isSecretFile = secret === true && name === `${flag}-file`;
    let text = this.#textOf(directive);
    // That is how Redis turns these settings off.
    if (name === 'tls-port' ? text === '0' : isOfRedis && name !== 'dir' && text === '')
      return void this.values.delete(flag);
    if (name === 'dir') text = this.#redisDirectory;
    else if (isSecretFile || read === readPath || read === readBackupTarget)
      text = pathIn(isOfRedis ? this.#redisDirectory : folder, text);
    const earlier = repeats && this.values.get(flag);
    if (earlier) text = `${earlier.text},${text}`;
    this.values.set(flag, {
      from: `${location}: ${name}`,
      text,
      isSecretFile,
      ...(name === 'dir' && this.#isDirRelative() && { relativeDir: relative('.', text) }),
    });
  }

  #isDirRelative(): boolean {
    // A `dir` that is not a proper path was not resolved.
    return (
      isAbsolute(this.#redisDirectory) &&
      !this.#directives.some(({ name, words }) => name === 'dir' && isAbsolute(words[0] ?? ''))
    );
  }

  #textOf({ location, name, words }: Directive): string {
    if (name === 'loglevel') return REDIS_LOG_LEVELS.get(single(words).toLowerCase()) ?? single(words);
    // The names of Valkey's plain formats.
    if (name === 'log-format' && /^(?:legacy|logfmt)$/i.test(single(words))) return 'text';
    if (name !== 'bind' || words.length === 0 || words.some(isComment)) return single(words);
    const addresses = words.flatMap((word) => word.split(' '));
    const host = hostAmong(addresses);
    // A leading "-" marks an address as optional.
    if (addresses.filter((address) => !address.startsWith('-')).length > 1)
      this.warnings.push(`${location}: a node binds one address, so only ${host} counts`);
    return host;
  }

  #setReplicated({ location, name, words }: Directive, { parse }: ReplicatedSetting): void {
    const parsed = parse(single(words));
    if ('problem' in parsed) throw new InvalidValue(`is not valid: ${parsed.problem}`);
    this.settings.set(name, { location, value: parsed.value });
  }

  #addAclLine({ location, text }: Line): void {
    // Quotes are ordinary characters in an ACL file.
    const [keyword = '', ...words] = text.match(/[^ \t]+/g) ?? [];
    if (keyword.includes(NO_BREAK_SPACE)) this.#problems.push(`${location}: the line ${HAS_NO_BREAK_SPACE}`);
    else if (keyword.toLowerCase() !== 'user')
      this.#problems.push(`${location}: the line must begin with "user"`);
    else this.#attempt(`${location}: user`, () => this.#addUser(location, words));
  }

  #addUser(location: string, [name, ...rules]: readonly string[]): void {
    if (name === undefined) throw new InvalidValue('needs a name');
    // Names, passwords, patterns and arguments may contain any character.
    if (rules.some((rule) => rule.replace(/[<>~&|].*/s, '').includes(NO_BREAK_SPACE)))
      throw new InvalidValue(HAS_NO_BREAK_SPACE);
    if ([name, ...rules].some((word) => word.includes(NO_BREAK_SPACE)))
      this.warnings.push(`${location}: user ${HAS_NO_BREAK_SPACE}, unless it is intended`);
    const earlier = this.users.get(name);
    if (earlier !== undefined)
      throw new InvalidValue(`is also declared at ${earlier.location}; keep one line`);
    this.users.set(name, { location, rules });
  }
}

function single(words: readonly string[]): string {
  const [value, ...others] = words;
  if (value === undefined) throw new InvalidValue('needs a value; a switch takes yes or no');
  if (others.some(isComment))
    throw new InvalidValue('ends with a comment; move the comment to a line of its own');
  if (others.length > 0)
    throw new InvalidValue('takes one value; omit any "=", and quote a value with spaces');
  return toText(value);
}

function isComment(word: string): boolean {
  return word.startsWith('#');
}

/** Leaves what is not a proper path as it is, for the parser of the setting to judge. */
function pathIn(folder: string, text: string): string {
  const isPath = text !== '' && !isUrl(text) && !isAddress(text) && pathMistake(text) === null;
  return isPath ? resolve(folder, text) : text;
}

function whyRejected(name: string): string {
  const reason = whyFixed(name);
  return reason === undefined
    ? 'is not known; correct it, or remove it if you do not rely on it; see docs/operations/configuration-file.md'
    : `is not supported, so remove it: ${reason}`;
}
