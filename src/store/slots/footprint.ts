/** Determines the slot of a request. In a sharded cluster all of its keys must hash to the same slot. */
import { forEachKey, type KeyDeclaration } from '../key-specs.ts';
import { keySlot, tagEnd } from './slot.ts';

export const CROSS_SLOT = "CROSSSLOT Keys in request don't hash to the same slot";

export const NO_SLOT = -1;
export const SEVERAL_SLOTS = -2;

/** Whether the first argument is the only key, as with most commands. */
export function hasOneKey({ keys, keySpecs }: KeyDeclaration): boolean {
  return keys.last === 1 && keySpecs.length === 1;
}

function addKey(finder: SlotFinder, args: readonly string[], position: number): void {
  finder.add(args[position] ?? '');
}

/** Checks whether a set of keys hashes to a single slot. */
export class SlotFinder {
  slot: number = NO_SLOT;
  /** The first key, and the first one in another slot. */
  first = '';
  other = '';

  reset(): this {
    this.slot = NO_SLOT;
    return this;
  }

  /** `slot`: the key's slot, if the caller has already computed it. */
  add(key: string, slot: number = keySlot(key)): void {
    if (this.slot === slot || this.slot === SEVERAL_SLOTS) return;
    if (this.slot === NO_SLOT) this.first = key;
    else this.other = key;
    this.slot = this.slot === NO_SLOT ? slot : SEVERAL_SLOTS;
  }

  addCall(command: KeyDeclaration, args: readonly string[]): this {
    if (command.scope === 'cursor') return this;
    if (hasOneKey(command)) this.add(args[1] ?? '');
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
        this.add(pattern, tagEnd(before) === -1 ? SEVERAL_SLOTS : keySlot(before));
    }
  }
}
