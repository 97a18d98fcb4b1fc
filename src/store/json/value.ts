/**
 * JSON values. Values are immutable: a write creates new containers from the changed value up to the root,
 * and shares everything else. A snapshot can therefore keep the old root, and a failed command has changed
 * nothing.
 *
 * Plain JavaScript objects cannot be used, because they reorder names that look like integers. To keep
 * numbers exact, an integer is a `bigint` and a float is a `number`. Strings hold UTF-8, one byte per
 * character.
 *
 * `parse.ts` and `print.ts` convert from and to JSON text, `path.ts` parses a path, `select.ts` finds its
 * matches, and `rewrite.ts` modifies them. `packed.ts` stores small documents as bytes.
 */
import { Tree } from '../base/tree.ts';
import type { Work } from './limits.ts';
import { indexed, ManyNames, type Names } from './names.ts';
import { lengthOf, type Sequence, SHORT_MAX, spliced } from './sequence.ts';

export type Json = null | boolean | bigint | number | string | Container;

/**
 * Approximate memory sizes, excluding characters. The size of a scalar also exceeds the length of any number
 * or keyword as text.
 */
export const SCALAR_BYTES = 40;
export const NAME_BYTES = 80;
export const CONTAINER_BYTES = 128;

/** An array or an object. In both, values are addressed by position. */
export abstract class Container {
  /** True for an object. */
  abstract readonly isNamed: boolean;
  abstract readonly size: number;
  /** Memory size as objects, including all nested values. It depends only on the content. */
  abstract readonly bytes: number;
  abstract at(position: number): Json;
  abstract nameAt(position: number): string;
  /** Returns -1 if there is no such member. */
  abstract positionOf(name: string): number;
  abstract forEach(visit: (value: Json, position: number) => void): void;
  abstract with(position: number, value: Json): Container;
  abstract without(position: number): Container;
  /** Objects only. The name must be new. */
  abstract withMember(name: string, value: Json): Container;
  /** Arrays only. */
  abstract spliced(from: number, count: number, added: readonly Json[]): Container;
}

/** A container whose names and values are JavaScript values. */
class PlainContainer extends Container {
  /** Null for an array. */
  readonly names: Names | null;
  readonly values: Sequence<Json>;
  readonly bytes: number;

  constructor(names: Names | null, values: Sequence<Json>, bytes: number) {
    super();
    this.names = names;
    this.values = values;
    this.bytes = bytes;
  }

  get isNamed(): boolean {
    return this.names !== null;
  }

  get size(): number {
    return lengthOf(this.values);
  }

  at(position: number): Json {
    return this.values.at(position) ?? null;
  }

  nameAt(position: number): string {
    return this.names?.at(position) ?? '';
  }

  positionOf(name: string): number {
    return this.names?.indexOf(name) ?? -1;
  }

  forEach(visit: (value: Json, position: number) => void): void {
    const { values } = this;
    let position = 0;
    if (values instanceof Tree) values.visit(0, values.size, (value) => visit(value, position++));
    else for (const value of values) visit(value, position++);
  }

  with(position: number, value: Json): Container {
    const bytes = this.bytes + memoryOf(value) - memoryOf(this.at(position));
    return new PlainContainer(this.names, spliced(this.values, position, 1, [value]), bytes);
  }

  without(position: number): Container {
    if (this.names === null) return this.spliced(position, 1, []);
    const bytes = this.bytes - NAME_BYTES - this.nameAt(position).length - memoryOf(this.at(position));
    return new PlainContainer(
      this.names.toSpliced(position, 1),
      spliced(this.values, position, 1, []),
      bytes,
    );
  }

  withMember(name: string, value: Json): Container {
    const names = indexed(this.names?.concat(name) ?? [name]);
    const bytes = this.bytes + NAME_BYTES + name.length + memoryOf(value);
    return new PlainContainer(names, spliced(this.values, this.size, 0, [value]), bytes);
  }

  spliced(from: number, count: number, added: readonly Json[]): Container {
    const bytes = this.bytes + memoryOfAll(added) - memoryOfAll(this.values.slice(from, from + count));
    return new PlainContainer(null, spliced(this.values, from, count, added), bytes);
  }
}

export const EMPTY_ARRAY: Container = new PlainContainer(null, [], CONTAINER_BYTES);
export const EMPTY_OBJECT: Container = new PlainContainer([] as string[], [], CONTAINER_BYTES);

/** Collects the values of a new container. */
export class Builder {
  #names: string[] | ManyNames | null;
  #values: Json[] | Tree<Json> = [];
  #bytes = CONTAINER_BYTES;

  constructor(named: boolean) {
    this.#names = named ? [] : null;
  }

  /** Arrays ignore the name. A duplicate name keeps its first position and takes the last value. */
  add(name: string, value: Json): void {
    const values = this.#values;
    const position = this.#names?.indexOf(name) ?? -1;
    this.#bytes += memoryOf(value);
    if (position !== -1) {
      this.#bytes -= memoryOf(values.at(position) ?? null);
      if (values instanceof Tree) values.replaceAt(position, value);
      else values[position] = value;
      return;
    }
    if (this.#names !== null) {
      this.#names.push(name);
      this.#names = indexed(this.#names);
      this.#bytes += NAME_BYTES + name.length;
    }
    values.push(value);
    if (values instanceof Tree || values.length <= SHORT_MAX) return;
    this.#values = new Tree();
    for (const each of values) this.#values.push(each);
  }

  /** Turns the values into floats if all are numbers. */
  makeFloats(): void {
    const values = this.#values;
    const length = lengthOf(values);
    for (let at = 0; at < length; at++) if (!isNumber(values.at(at) ?? null)) return;
    if (!(values instanceof Tree)) this.#values = values.map(Number);
    else for (let at = 0; at < length; at++) values.replaceAt(at, Number(values.at(at)));
  }

  finish(): Container {
    const names = this.#names;
    const values = this.#values;
    if (lengthOf(values) === 0) return names === null ? EMPTY_ARRAY : EMPTY_OBJECT;
    // Copy the arrays to drop their spare capacity.
    return new PlainContainer(
      names === null || names instanceof ManyNames ? names : names.slice(),
      values instanceof Tree ? values : values.slice(),
      this.#bytes,
    );
  }
}

export function arrayOf(values: readonly Json[]): Container {
  return EMPTY_ARRAY.spliced(0, 0, values);
}

export function isArray(value: Json): value is Container & { readonly isNamed: false } {
  return value instanceof Container && !value.isNamed;
}

export function isObject(value: Json): value is Container & { readonly isNamed: true } {
  return value instanceof Container && value.isNamed;
}

export function isNumber(value: Json): value is number | bigint {
  return typeof value === 'number' || typeof value === 'bigint';
}

/** The type name that JSON.TYPE returns. */
export function kindOf(value: Json): string {
  if (value instanceof Container) return value.isNamed ? 'object' : 'array';
  return value === null ? 'null' : typeof value === 'bigint' ? 'integer' : typeof value;
}

export function memoryOf(value: Json): number {
  if (value instanceof Container) return value.bytes;
  return SCALAR_BYTES + (typeof value === 'string' ? value.length : 0);
}

export function memoryOfAll(values: readonly Json[]): number {
  return values.reduce<number>((sum, value) => sum + memoryOf(value), 0);
}

/** Nesting depth; 0 for a scalar. O(n). */
export function depthOf(value: Json): number {
  if (!(value instanceof Container)) return 0;
  let deepest = 0;
  value.forEach((each) => (deepest = Math.max(deepest, depthOf(each))));
  return 1 + deepest;
}

/** Whether both have the same type and content. The order of object members is ignored. */
export function isEqual(a: Json, b: Json, work: Work): boolean {
  work.steps(1);
  if (memoryOf(a) !== memoryOf(b)) return false;
  if (typeof a === 'string') work.bytes(a.length);
  // No shortcut for identical containers: structural sharing differs between nodes, and all must count the
  // same steps.
  if (!(a instanceof Container && b instanceof Container)) return a === b;
  if (a.size !== b.size || kindOf(a) !== kindOf(b)) return false;
  for (let at = 0; at < a.size; at++) {
    const position = a.isNamed ? lookUp(b, a.nameAt(at), work) : at;
    if (position === -1 || !isEqual(a.at(at), b.at(position), work)) return false;
  }
  return true;
}

const SEARCH_STEPS = 16;

/** Like {@link Container.positionOf}, but also charges for the work. */
export function lookUp(container: Container, name: string, work: Work): number {
  work.bytes(name.length);
  if (container.isNamed && container.size > SHORT_MAX) work.steps(SEARCH_STEPS);
  return container.positionOf(name);
}
