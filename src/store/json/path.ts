/**
 * Parses paths. `json-p3` parses JSONPath as defined in RFC 9535, but Redis's dialect is older, so a path is
 * rewritten first. Names, strings and fractional numbers, whose syntax differs, are replaced by indexes into
 * a list of literals. `=~` is replaced by `==`, and its position is recorded.
 *
 * The version of the package is pinned, because the syntax that it accepts determines the outcome of a log
 * entry.
 */
import * as P3 from 'json-p3';
import { isUtf8 } from 'node:buffer';
import { copyOf } from '../base/latin1.ts';
import { LruTable } from '../base/lru-table.ts';
import { rejectWith } from '../errors.ts';
import type { Work } from './limits.ts';
import { numberOf } from './numbers.ts';
import type { Json } from './value.ts';
import { LIMIT_ERRORS, limitText } from '../limit-errors.ts';

export const PATH_BYTES_MAX = 16_384;
/** Maximum number of filters, parentheses and operators in one path. This bounds the recursion depth. */
export const OPERATORS_MAX = 256;
const STEPS_PER_BYTE = 8;
const SHOWN_BYTES_MAX = 128;
const CACHED_MAX = 1024;
const CACHED_TEXT_BYTES_MAX = 256;

export type Selector =
  | { readonly kind: 'name'; readonly name: string }
  | { readonly kind: 'index'; readonly index: number }
  | { readonly kind: 'slice'; readonly start: number; readonly stop: number; readonly step: number }
  | { readonly kind: 'all' }
  | { readonly kind: 'filter'; readonly test: Test };

export interface Segment {
  /** `..`: the selectors apply at every depth. */
  readonly descends: boolean;
  readonly selectors: readonly Selector[];
}

export interface Query {
  readonly kind: '@' | '$';
  readonly segments: readonly Segment[];
}

export type Operand = Query | { readonly kind: 'literal'; readonly value: Json };

export type Test =
  | Query
  | { readonly kind: '!'; readonly test: Test }
  | { readonly kind: '&&' | '||'; readonly left: Test; readonly right: Test }
  | {
      readonly kind: 'comparison';
      readonly operator: string;
      readonly left: Operand;
      readonly right: Operand;
    };

export interface Path {
  /**
   * A legacy path, written without `$`. The reply is then for a single value instead of a list of matches.
   */
  readonly legacy: boolean;
  /** The path as shown in error messages. */
  readonly shown: string;
  readonly segments: readonly Segment[];
}

const TOKEN = new RegExp(
  [
    /(?<quoted>"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*')/,
    /(?<lead>\.\.?|@)(?<name>[\w`~+#%$^/:\x80-\xff-]+)/,
    /(?<number>-?\d+(?:\.\d+)?(?:[eE][+-]?\d+)?)/,
    /(?<operator>=~|[=!<>]=|&&|\|\||[(!?<>])/,
    /\.\.?[[*]|true|false|null|[$@[\])*,: \t\r\n]/,
  ]
    .map(({ source }) => source)
    .join('|'),
  'sy',
);

const cache = new LruTable<string, Path>(CACHED_MAX, Infinity);
let environment: P3.JSONPathEnvironment | undefined;

/**
 * Parses a path, and rejects a malformed one. Charges the same number of steps whether or not the path is
 * cached.
 */
export function parsePath(text: string, work: Work): Path {
  if (text.length > PATH_BYTES_MAX) rejectWith(limitText(LIMIT_ERRORS.jsonPath, text.length, PATH_BYTES_MAX));
  work.steps(STEPS_PER_BYTE * text.length);
  const known = cache.peek(text);
  if (known !== undefined) return known;
  if (!isUtf8(Buffer.from(text, 'latin1'))) rejectWith('ERR the JSON path is not UTF-8; convert it first');
  const own = copyOf(text);
  const legacy = !/^\$(?:$|[.[])/.test(own);
  const full = !legacy ? own : own === '.' ? '$' : own.startsWith('.') ? `$${own}` : `$.${own}`;
  const path = {
    legacy,
    shown: full.slice(0, SHOWN_BYTES_MAX),
    segments: full === '$' ? [] : new PathReader(full).read(),
  };
  if (own.length <= CACHED_TEXT_BYTES_MAX) cache.add(own, path, 0);
  return path;
}

/** Normalizes an integer, because the RFC allows neither leading zeros nor `-0`. */
function plainInteger(text: string): string {
  return text.replace(/^(-?)0+(?=\d)/, '$1').replace(/^-0$/, '0');
}

function newEnvironment(): P3.JSONPathEnvironment {
  const made = new P3.JSONPathEnvironment();
  // Unlike the RFC, Redis allows any query in a comparison, such as `@.*`. The package has no option for
  // that.
  Reflect.set(Reflect.get(made, 'parser') as object, 'throwForNonComparable', () => {});
  // Set the limits directly, because the package's option for the minimum index has no effect.
  return Object.assign(made, { maxIntIndex: Infinity, minIntIndex: -Infinity });
}

type Expression = P3.jsonpath.expressions.FilterExpression;

class PathReader {
  readonly #text: string;
  readonly #literals: Json[] = [];
  /** Offsets in the rewritten path of each `==` that replaces a `=~`. */
  readonly #regexOperators = new Set<number>();

  constructor(text: string) {
    this.#text = text;
  }

  read(): Segment[] {
    environment ??= newEnvironment();
    try {
      return this.#segments(environment.compile(this.#rewritten()));
    } catch (error) {
      if (error instanceof P3.JSONPathError) this.#fail('check its brackets and operators');
      throw error;
    }
  }

  #rewritten(): string {
    let rewritten = '';
    let operators = 0;
    for (let at = 0; at < this.#text.length; at = TOKEN.lastIndex) {
      TOKEN.lastIndex = at;
      const token =
        TOKEN.exec(this.#text) ??
        this.#fail(`unexpected text at position ${at + 1}; write unusual names as ["name"]`);
      const { quoted, lead, name, number, operator } = token.groups ?? {};
      if (operator !== undefined && ++operators > OPERATORS_MAX)
        this.#fail(`use at most ${OPERATORS_MAX} operators`);
      if (operator === '=~') this.#regexOperators.add(rewritten.length);
      if (quoted !== undefined)
        rewritten += this.#reference(copyOf(quoted.slice(1, -1).replaceAll(/\\([\\'"])/g, '$1')));
      else if (name !== undefined)
        rewritten += `${lead === '.' ? '' : lead}[${this.#reference(copyOf(name))}]`;
      else if (number !== undefined && /[.eE]/.test(number)) rewritten += this.#reference(Number(number));
      else if (number !== undefined) rewritten += plainInteger(number);
      else rewritten += operator === '=~' ? '==' : token[0] === '.[' ? '[' : token[0];
    }
    return rewritten;
  }

  #reference(literal: Json): string {
    return `"${this.#literals.push(literal) - 1}"`;
  }

  #segments({ segments }: P3.JSONPathQuery): Segment[] {
    return segments.map(({ token, selectors }) => ({
      descends: token.kind === P3.TokenKind.DDOT,
      selectors: selectors.map((selector) => this.#selector(selector)),
    }));
  }

  #selector(selector: P3.jsonpath.JSONPathSelector): Selector {
    const { FilterSelector, IndexSelector, NameSelector, SliceSelector, WildcardSelector } =
      P3.jsonpath.selectors;
    if (selector instanceof IndexSelector) return { kind: 'index', index: selector.index };
    if (selector instanceof FilterSelector)
      return { kind: 'filter', test: this.#test(selector.expression.expression) };
    if (selector instanceof SliceSelector) {
      const { start = 0, stop = Infinity, step = 1 } = selector;
      return step > 0
        ? { kind: 'slice', start, stop, step }
        : this.#fail('the step of a slice must be positive');
    }
    const name = selector instanceof NameSelector ? this.#literals[Number(selector.name)] : null;
    if (typeof name === 'string') return { kind: 'name', name };
    return selector instanceof WildcardSelector ? { kind: 'all' } : this.#fail('an index must be an integer');
  }

  #test(expression: Expression): Test {
    const { InfixExpression, PrefixExpression } = P3.jsonpath.expressions;
    if (expression instanceof InfixExpression) {
      const { left, right, token } = expression;
      const operator = this.#regexOperators.has(token.index) ? '=~' : expression.operator;
      return operator === '&&' || operator === '||'
        ? { kind: operator, left: this.#test(left), right: this.#test(right) }
        : { kind: 'comparison', operator, left: this.#operand(left), right: this.#operand(right) };
    }
    return expression instanceof PrefixExpression
      ? { kind: '!', test: this.#test(expression.right) }
      : this.#query(expression);
  }

  #operand(expression: Expression): Operand {
    const { BooleanLiteral, NullLiteral, NumberLiteral, StringLiteral } = P3.jsonpath.expressions;
    const kind = 'literal';
    if (expression instanceof StringLiteral)
      return { kind, value: this.#literals[Number(expression.value)] ?? null };
    if (expression instanceof NumberLiteral) return { kind, value: numberOf(expression.token.value) };
    if (expression instanceof BooleanLiteral) return { kind, value: expression.value };
    return expression instanceof NullLiteral ? { kind, value: null } : this.#query(expression);
  }

  #query(expression: Expression): Query {
    const { FilterQuery, RootQuery } = P3.jsonpath.expressions;
    if (!(expression instanceof FilterQuery))
      this.#fail('a filter tests a path, or compares two paths or values');
    const segments = this.#segments(expression.path);
    return { kind: expression instanceof RootQuery ? '$' : '@', segments };
  }

  #fail(why: string): never {
    return rejectWith(`ERR invalid JSON path '${this.#text.slice(0, SHOWN_BYTES_MAX)}': ${why}`);
  }
}
