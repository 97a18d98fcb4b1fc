/**
 * The keys and slots that a request uses. {@link footprintOf} finds them, either as a {@link Footprint},
 * which can be reused and allocates nothing, or as a complete {@link KeyList}. The state machine decides by
 * them, so they are part of the log's meaning.
 */
import { forEachKey, type KeyDeclaration } from '../key-specs.ts';
import { keySlot, tagEnd } from './slot.ts';
import { LIMIT_ERRORS, limitText } from '../limit-errors.ts';

export const CROSS_SLOT: string = limitText(LIMIT_ERRORS.crossSlot);

export const NO_SLOT = -1;
export const SEVERAL_SLOTS = -2;

/** Whether the first argument is the only key, as with most commands. */
export function hasOneKey({ keys, keySpecs }: KeyDeclaration): boolean {
  return keys.last === 1 && keySpecs.length === 1;
}

interface KeyedCall {
  readonly command: KeyDeclaration;
  readonly args: readonly string[];
}

/** A single call, a transaction, a WATCH, or a request without keys. */
type KeyedRequest =
  | (KeyedCall & { readonly kind?: 'command' })
  | {
      readonly kind: 'transaction';
      readonly calls: readonly KeyedCall[];
      readonly watches: readonly { readonly key: string }[];
    }
  | { readonly kind: 'watch'; readonly keys: readonly string[] }
  | { readonly kind: 'text' };

/** Replaces the contents of `into` by the request's keys, with the watched ones last. */
export function footprintOf<Into extends KeyCollector>(request: KeyedRequest, into: Into): Into {
  into.reset();
  if (request.kind === 'transaction') {
    for (const { command, args } of request.calls) into.addCall(command, args);
    for (const { key } of request.watches) into.add(key);
  } else if (request.kind === 'watch') for (const key of request.keys) into.add(key);
  else if (request.kind !== 'text') into.addCall(request.command, request.args);
  return into;
}

function addKey(collector: KeyCollector, args: readonly string[], position: number): void {
  collector.add(args[position] ?? '');
}

abstract class KeyCollector {
  abstract reset(): this;
  abstract add(key: string): void;
  /** `slot`: that of all keys which the pattern can name, or `SEVERAL_SLOTS`. */
  protected abstract addPattern(pattern: string, slot: number): void;
  protected addCursor(_cursor: string): void {}

  addCall(command: KeyDeclaration, args: readonly string[]): this {
    if (command.scope === 'cursor') this.addCursor(args[1] ?? '');
    else if (hasOneKey(command)) this.add(args[1] ?? '');
    else forEachKey(command, args, addKey, this);
    if (command.readsPatterns === true) this.#addPatterns(args);
    return this;
  }

  /**
   * The keys that SORT reads through BY and GET are in one slot only if the pattern has a hash tag before the
   * asterisk.
   */
  #addPatterns(args: readonly string[]): void {
    for (let at = 2; at + 1 < args.length; at++) {
      const word = (args[at] ?? '').toLowerCase();
      if (word !== 'by' && word !== 'get' && word !== 'store') continue;
      const pattern = args[++at] ?? '';
      const before = pattern.slice(0, Math.max(0, pattern.indexOf('*')));
      if (word !== 'store' && pattern.includes('*'))
        this.addPattern(pattern, tagEnd(before) === -1 ? SEVERAL_SLOTS : keySlot(before));
    }
  }
}

export class Footprint extends KeyCollector {
  /** The slot of all keys, `NO_SLOT` or `SEVERAL_SLOTS`. */
  slot: number = NO_SLOT;
  /** The first key, and the first one in another slot. */
  first = '';
  other = '';

  reset(): this {
    this.slot = NO_SLOT;
    return this;
  }

  add(key: string, knownSlot?: number): void {
    if (this.slot === SEVERAL_SLOTS) return;
    const slot = knownSlot ?? keySlot(key);
    if (this.slot === slot) return;
    if (this.slot === NO_SLOT) this.first = key;
    else this.other = key;
    this.slot = this.slot === NO_SLOT ? slot : SEVERAL_SLOTS;
  }

  protected addPattern(pattern: string, slot: number): void {
    this.add(pattern, slot);
  }
}

export class KeyList extends KeyCollector {
  /** The keys that the request names, in order. */
  readonly keys: string[] = [];
  #patternSlots: number[] | undefined;
  #cursor: string | undefined;

  /** Each slot once, in the order of the keys. Includes `SEVERAL_SLOTS` if a pattern can name any slot. */
  get slots(): number[] {
    const slots = this.keys.map(keySlot).concat(this.#patternSlots ?? []);
    return slots.length > 1 ? [...new Set(slots)] : slots;
  }

  /** The argument whose slot a redirect names. Cluster clients treat a cursor as a key. */
  get redirectKey(): string | undefined {
    return this.keys[0] ?? this.#cursor;
  }

  reset(): this {
    this.keys.length = 0;
    this.#patternSlots = this.#cursor = undefined;
    return this;
  }

  add(key: string): void {
    this.keys.push(key);
  }

  protected addPattern(_pattern: string, slot: number): void {
    (this.#patternSlots ??= []).push(slot);
  }

  protected override addCursor(cursor: string): void {
    this.#cursor ??= cursor;
  }
}
