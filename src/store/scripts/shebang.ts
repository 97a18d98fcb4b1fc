/** Parses the shebang line of a script or a library: `#!lua name=… flags=…`. */
import { splitWords } from '../base/split-words.ts';
import { FORMAT_MAX, FORMAT_OF } from '../entry-format.ts';
import { SCRIPT_FLAGS, type ScriptFlag } from './host.ts';
import { BAD_NAME, NAME } from './libraries/redis.ts';

/** Lets Upstash run scripts side by side. It has no effect here, but it is part of the script's SHA-1. */
const KEY_LOCKING_FLAG = 'allow-key-locking';

/** A script without its shebang, and the flags from the shebang. */
export interface ScriptText {
  /**
   * The source after the shebang. It includes the shebang's line break, so that line numbers stay the same.
   */
  readonly code: string;
  /** Null if there is no shebang, in which case the default rules for scripts without flags apply. */
  readonly flags: ReadonlySet<ScriptFlag> | null;
}

export interface LibraryText {
  readonly name: string;
  readonly code: string;
}

/** Parses a script's source. Returns an error if the shebang is invalid. */
export function readScript(body: string, format: number = FORMAT_MAX): ScriptText | string {
  if (!body.startsWith('#!')) return { code: body, flags: null };
  const end = body.indexOf('\n');
  if (end === -1) return 'ERR Invalid script shebang';
  const [engine, ...options] = splitWords(body.slice(0, end)) ?? [];
  if (engine === undefined) return 'ERR Invalid engine in script shebang';
  if (engine !== '#!lua') return `ERR Unexpected engine in script shebang: ${engine}`;
  const flags = new Set<ScriptFlag>();
  for (const option of options) {
    if (!option.startsWith('flags=')) return `ERR Unknown lua shebang option: ${option}`;
    const names = option.slice('flags='.length);
    for (const name of names === '' ? [] : names.split(',')) {
      if (name === KEY_LOCKING_FLAG && format >= FORMAT_OF.keyLockingFlag) continue;
      const flag = SCRIPT_FLAGS.find((candidate) => candidate === name);
      if (flag === undefined) return `ERR Unexpected flag in script shebang: ${name}`;
      flags.add(flag);
    }
  }
  return { code: body.slice(end), flags };
}

/** Parses a library's source. Returns an error if the shebang is missing or invalid. */
export function readLibrary(text: string): LibraryText | string {
  if (!text.startsWith('#!')) return 'ERR Missing library metadata';
  const end = text.indexOf('\n');
  const [engine, ...options] = (end === -1 ? null : splitWords(text.slice(0, end))) ?? [];
  if (engine === undefined) return 'ERR Invalid library metadata';
  let name: string | null = null;
  for (const option of options) {
    if (!option.toLowerCase().startsWith('name=')) return `ERR Invalid metadata value given: ${option}`;
    if (name !== null) return 'ERR Invalid metadata value, name argument was given multiple times';
    name = option.slice('name='.length);
  }
  if (name === null) return 'ERR Library name was not given';
  if (!NAME.test(name)) return `ERR ${BAD_NAME}`;
  if (engine.slice(2).toLowerCase() !== 'lua') return `ERR Engine '${engine.slice(2)}' not found`;
  return { name, code: text.slice(end) };
}
