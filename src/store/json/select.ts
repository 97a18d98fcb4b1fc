/** Finds the values that a path matches, in the order in which Redis returns them. */
import { compare } from '../base/compare.ts';
import type { Work } from './limits.ts';
import type { Operand, Query, Segment, Selector, Test } from './path.ts';
import { Patterns } from './patterns.ts';
import { Container, isEqual, isNumber, type Json, lookUp } from './value.ts';

const MATCH_STEPS = 4;
const MATCH_BYTES = 64;

/** A matched value and its location in the document. */
export interface Match {
  readonly value: Json;
  /** Null for the root. */
  readonly parent: Match | null;
  readonly position: number;
}

type Values = readonly Pick<Match, 'value'>[];

export function select(root: Json, segments: readonly Segment[], work: Work): Match[] {
  return new Search(root, work).from(root, segments);
}

/** Resolves a negative index from the end, and clamps the result to the range from 0 to `size`. */
export function clamped(index: number, size: number): number {
  return index < 0 ? Math.max(0, size + index) : Math.min(index, size);
}

class Search {
  readonly #root: Json;
  readonly #work: Work;
  #patterns: Patterns | null = null;

  constructor(root: Json, work: Work) {
    this.#root = root;
    this.#work = work;
  }

  from(value: Json, segments: readonly Segment[]): Match[] {
    let matches: Match[] = [{ value, parent: null, position: 0 }];
    for (const { descends, selectors } of segments) {
      if (matches.length === 0) break;
      const parents = descends ? [] : matches;
      if (descends) for (const match of matches) this.#descend(match, parents);
      matches = [];
      for (const parent of parents) for (const selector of selectors) this.#select(parent, selector, matches);
    }
    return matches;
  }

  /** Adds the match and all containers below it. */
  #descend(parent: Match, found: Match[]): void {
    if (!(parent.value instanceof Container)) return;
    this.#work.steps(MATCH_STEPS + parent.value.size);
    this.#work.holds(MATCH_BYTES);
    found.push(parent);
    parent.value.forEach((value, position) => {
      if (value instanceof Container) this.#descend({ value, parent, position }, found);
    });
  }

  #select(parent: Match, selector: Selector, found: Match[]): void {
    this.#work.steps(1);
    const container = parent.value;
    if (!(container instanceof Container)) return;
    const elements = container.isNamed ? 0 : container.size;
    const add = (value: Json, position: number): void => {
      this.#work.steps(MATCH_STEPS);
      this.#work.holds(MATCH_BYTES);
      found.push({ value, parent, position });
    };
    switch (selector.kind) {
      case 'name': {
        const position = lookUp(container, selector.name, this.#work);
        if (position !== -1) add(container.at(position), position);
        return;
      }
      case 'index': {
        const position = clamped(selector.index, elements);
        if (position < elements) add(container.at(position), position);
        return;
      }
      case 'slice': {
        const stop = clamped(selector.stop, elements);
        for (let at = clamped(selector.start, elements); at < stop; at += selector.step)
          add(container.at(at), at);
        return;
      }
      case 'all':
        return container.forEach(add);
      case 'filter':
        return container.forEach((value, position) => {
          if (this.#holds(selector.test, value)) add(value, position);
        });
    }
  }

  #holds(test: Test, current: Json): boolean {
    this.#work.steps(2);
    switch (test.kind) {
      case '@':
      case '$':
        return this.#query(test, current).length > 0;
      case '!':
        return !this.#holds(test.test, current);
      case '&&':
        return this.#holds(test.left, current) && this.#holds(test.right, current);
      case '||':
        return this.#holds(test.left, current) || this.#holds(test.right, current);
      case 'comparison': {
        const { held } = this.#work;
        const left = this.#operand(test.left, current);
        const right = this.#operand(test.right, current);
        this.#work.held = held;
        return test.operator === '!='
          ? !this.#anyPair(left, '==', right)
          : this.#anyPair(left, test.operator, right);
      }
    }
  }

  #query({ kind, segments }: Query, current: Json): Match[] {
    const { held } = this.#work;
    const matches = this.from(kind === '$' ? this.#root : current, segments);
    this.#work.held = held;
    return matches;
  }

  #operand(operand: Operand, current: Json): Values {
    if (operand.kind === 'literal') return [operand];
    return this.from(operand.kind === '$' ? this.#root : current, operand.segments);
  }

  #anyPair(lefts: Values, operator: string, rightValues: Values): boolean {
    for (const left of lefts)
      for (const right of rightValues) {
        // Charge for each compared pair of values, because there can be far more pairs than matches.
        this.#work.steps(1);
        if (this.#compare(left.value, operator, right.value)) return true;
      }
    return false;
  }

  #compare(left: Json, operator: string, right: Json): boolean {
    const texts = typeof left === 'string' && typeof right === 'string';
    if (operator === '=~') return texts && (this.#patterns ??= new Patterns()).test(right, left, this.#work);
    // V8 flattens a concatenated string before comparing it, so charge for the longer one.
    if (texts) this.#work.bytes(Math.max(left.length, right.length));
    const order = orderOf(left, right);
    if (operator === '==') return left instanceof Container ? isEqual(left, right, this.#work) : order === 0;
    if (order === 0) return operator.endsWith('=');
    return operator.startsWith('<') ? order < 0 : order > 0;
  }
}

/** Compares two values. Returns NaN if they are not comparable. */
function orderOf(left: Json, right: Json): number {
  if (left === null || right === null) return left === right ? 0 : NaN;
  if (left instanceof Container || right instanceof Container) return NaN;
  if (typeof left !== typeof right && !(isNumber(left) && isNumber(right))) return NaN;
  return compare(left, right);
}
