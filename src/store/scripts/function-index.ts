/**
 * Finds functions and their libraries. Only the code of libraries is replicated. The registered functions
 * follow from the code, so each node finds them again when needed: after a restart or a snapshot.
 */
import type { Context } from '../context.ts';
import type { Meta } from '../replicated/meta.ts';
import { engine, type LoadedLibrary } from './engine.ts';
import type { RegisteredFunction } from './host.ts';
import { readLibrary } from './shebang.ts';

export interface Library {
  readonly name: string;
  /** The text that was loaded. */
  readonly text: string;
  /** The text without its first line, which is compiled. */
  readonly code: string;
  readonly functions: readonly RegisteredFunction[];
}

export interface FoundFunction {
  readonly library: Library;
  readonly found: RegisteredFunction;
}

/** Libraries of which no two have a function of the same name. A change costs one library. */
export class FunctionIndex {
  /** Libraries in the order of loading. */
  readonly libraries: Map<string, Library> = new Map();
  /** Functions by name in lower case, because Redis ignores the case of names. */
  readonly functions: Map<string, FoundFunction> = new Map();
  /** Total length of the libraries' texts. */
  bytes = 0;

  /** Adds or replaces a library, or removes it with `null`. */
  set(name: string, library: Library | null): void {
    const old = this.libraries.get(name);
    this.bytes += (library?.text.length ?? 0) - (old?.text.length ?? 0);
    for (const found of old?.functions ?? []) {
      const lower = found.name.toLowerCase();
      // FUNCTION RESTORE may have given the name to another library already.
      if (this.functions.get(lower)?.library === old) this.functions.delete(lower);
    }
    if (library === null) {
      this.libraries.delete(name);
      return;
    }
    this.libraries.set(name, library);
    // Of a library's functions whose names differ only in case, the first one counts.
    for (const found of library.functions.toReversed())
      this.functions.set(found.name.toLowerCase(), { library, found });
  }

  /** Returns the first of the library's functions whose name another library has taken. */
  taken({ name, functions }: Library): RegisteredFunction | undefined {
    return functions.find(
      (each) => (this.functions.get(each.name.toLowerCase())?.library.name ?? name) !== name,
    );
  }
}

const indexes = new WeakMap<Meta, { changes: number; readonly index: FunctionIndex }>();

/** For reading only: see {@link setLibrary}. */
export function functionIndex(meta: Meta): FunctionIndex {
  const changes = meta.changes('libraries');
  const known = indexes.get(meta);
  if (known?.changes === changes) return known.index;
  const index = new FunctionIndex();
  for (const [name, text] of meta.entries('libraries')) {
    const before = known?.index.libraries.get(name);
    // An unchanged library has the same functions as before.
    const library =
      before?.text === text ? before : loadLibrary(text, (code) => engine.library(code, false, false).code);
    if (typeof library !== 'string') index.set(library.name, library);
  }
  indexes.set(meta, { changes, index });
  return index;
}

/** Stores a library, or removes it with `null`. */
export function setLibrary(context: Context, name: string, library: Library | null): void {
  const { meta } = context;
  const known = indexes.get(meta);
  // A stored library that does not load has a place in the order that the index does not know.
  const follows =
    known?.changes === meta.changes('libraries') &&
    known.index.libraries.has(name) === meta.entries('libraries').has(name);
  context.setMeta('libraries', name, library?.text ?? null);
  if (!follows) return;
  known.index.set(name, library);
  known.changes = meta.changes('libraries');
}

/**
 * Parses a library's text and registers its functions. Returns an error if that fails. `load`: runs the code.
 * `refuses`: returns an error for a name before the code is run.
 */
export function loadLibrary(
  text: string,
  load: (code: string) => LoadedLibrary | string,
  refuses: (name: string) => string | null = () => null,
): Library | string {
  const read = readLibrary(text);
  if (typeof read === 'string') return read;
  const refused = refuses(read.name);
  if (refused !== null) return refused;
  const loaded = load(read.code);
  if (typeof loaded === 'string') return loaded;
  if (loaded.kind === 'failed') return `ERR ${loaded.error}`;
  if (loaded.functions.length === 0) return 'ERR No functions registered';
  return { name: read.name, text, code: read.code, functions: loaded.functions };
}
