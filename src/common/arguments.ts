/** Validates arguments at run time, for callers without type checking. Nothing is silently ignored. */
import { types } from 'node:util';
import { StoreError } from './errors.ts';
import { shown } from './shown.ts';
import { toStored } from './text.ts';
import type { Argument } from './value.ts';

export function invalidArgument(name: string, value: unknown, expected: string): StoreError {
  return new StoreError('INVALID_ARGUMENT', `${name}: ${shown(value)}; expected ${expected}`);
}

/** Whether the value keeps its contents in properties, unlike a `Map`, a `Date` or an array. */
export function isRecord(value: unknown): value is object {
  if (typeof value !== 'object' || value === null) return false;
  return value.constructor === Object || Object.prototype.toString.call(value) === '[object Object]';
}

/** Returns the options. Throws if they contain a property that is not in `names`. */
export function checked<T extends object>(call: string, options: T, names: readonly (keyof T & string)[]): T {
  if (!isRecord(options))
    throw invalidArgument(call, options, `an object of options: { ${names.join(', ')} }`);
  for (const name in options)
    if (!names.includes(name) && !isPrototypeExtension(options, name))
      throw new StoreError(
        'INVALID_ARGUMENT',
        `${call}: ${name} is not an option; expected one of ${names.join(', ')}`,
      );
  return options;
}

/** Like {@link checked}, for options that are false by default. A text such as `'no'` is rejected. */
export function checkedFlags<Name extends string>(
  call: string,
  options: { readonly [Each in Name]?: boolean | undefined },
  names: readonly Name[],
): Record<Name, boolean> {
  checked(call, options, names);
  const flags = names.map((name) => {
    const { [name]: value = false } = options;
    if (typeof value !== 'boolean') throw invalidArgument(name, value, 'true or false');
    return [name, value];
  });
  return Object.fromEntries(flags) as Record<Name, boolean>;
}

/** Some libraries add enumerable properties to `Object.prototype`. */
function isPrototypeExtension(options: object, name: string): boolean {
  return name in Object.prototype && !Object.hasOwn(options, name);
}

/**
 * Rejects an extra options object or array, which the same method of another library might accept. The index
 * that `map` and `forEach` pass to their callback is allowed.
 */
export function checkNoMore(call: string, more: unknown, remedy: string): void {
  if (isRecord(more) || Array.isArray(more))
    throw new StoreError('INVALID_ARGUMENT', `${call}: one argument too many, ${shown(more)}; ${remedy}`);
}

/**
 * Returns the error for an extra key, field or member after the first `count` arguments of a call, as in
 * Redis's `DEL a b`, or for options that the call does not take, such as a guard; null if there is none.
 */
function surplusOf(call: string, args: IArguments, count: number): StoreError | null {
  const more: unknown = args[count];
  if (more === undefined || more === null || areCallbackArguments(args)) return null;
  if (isRecord(more) && Object.keys(more).length === 0) return null;
  const remedy = isRecord(more) ? 'this method has no options' : 'make a call for each';
  return new StoreError('INVALID_ARGUMENT', `${call}: one argument too many, ${shown(more)}; ${remedy}`);
}

/** Whether the arguments are those that `map`, `forEach` or `Array.from` pass to their callback. */
function areCallbackArguments([element, index, all]: IArguments): boolean {
  if (all === undefined) return typeof index === 'number' && typeof element !== 'number';
  return Array.isArray(all) ? typeof index === 'number' : types.isSet(all) || types.isMap(all);
}

/** Throws the error of {@link surplusOf}. */
export function checkNoSurplus(call: string, args: IArguments, count = 1): void {
  const error = args.length > count ? surplusOf(call, args, count) : null;
  if (error !== null) throw error;
}

/**
 * Like {@link checkNoSurplus}, for a call that returns a promise. Returns null if the arguments are valid.
 */
export function rejectSurplus(call: string, args: IArguments, count = 1): Promise<never> | null {
  const error = args.length > count ? surplusOf(call, args, count) : null;
  return error && Promise.reject(error);
}

export function checkFunction(name: string, value: unknown): void {
  if (typeof value !== 'function') throw invalidArgument(name, value, 'a function');
}

/** Validates a TTL and rounds it up to whole milliseconds. `zero`: what 0 means, for the error message. */
export function wholeMs(ttl: number, zero = 'never expires'): number {
  if (!Number.isFinite(ttl) || ttl < 0)
    throw invalidArgument('ttl', ttl, `milliseconds, at least 0 (${zero})`);
  return Math.ceil(ttl);
}

/** Converts the argument of a command to the store's byte string representation. */
export function toArgument(arg: Argument): string {
  return typeof arg === 'number' || typeof arg === 'bigint' ? String(arg) : toStored(arg, 'argument');
}

export function toArguments(args: readonly Argument[]): string[] {
  if (!Array.isArray(args) || args.length === 0)
    throw invalidArgument('execute', args, "an array of a command and its arguments, such as ['GET', 'a']");
  // `Array.from` takes as long as a short command, and `map` would skip holes instead of rejecting them.
  const stored: string[] = [];
  for (const arg of args as readonly Argument[]) stored.push(toArgument(arg));
  return stored;
}
