/**
 * What the reply of a command in a transaction depends on. Without these rules, each command would have to
 * be previewed after all earlier writes to its keys.
 */
import type { Value } from '../../common/value.ts';
import type { Command } from '../backend.ts';

/** A command that is recorded for the commit. */
export interface Write {
  readonly keys: readonly string[];
  readonly args: Command;
  /** The new value of the key, if it is a known string or missing. */
  readonly value?: string | null;
  /** The new length of the list, if it is known. */
  readonly length?: number;
  readonly elements?: Elements | undefined;
}

/** The only parts of a collection that a command reads or writes. */
export interface Elements {
  readonly type: string;
  readonly names: readonly string[];
}

/** By command: the type of its key, the position of its first element, and the distance to the next. */
const ELEMENT_POSITIONS: ReadonlyMap<string, readonly [type: string, first: number, step: number]> = new Map([
  ['hget', ['hash', 2, Infinity]],
  ['hexists', ['hash', 2, Infinity]],
  ['hincrby', ['hash', 2, Infinity]],
  ['hset', ['hash', 2, 2]],
  ['hdel', ['hash', 2, 1]],
  ['sismember', ['set', 2, Infinity]],
  ['sadd', ['set', 2, 1]],
  ['srem', ['set', 2, 1]],
  ['zscore', ['zset', 2, Infinity]],
  ['zincrby', ['zset', 3, Infinity]],
  // Options come before the first score, so every argument may be a member.
  ['zadd', ['zset', 3, 1]],
  ['zrem', ['zset', 2, 1]],
]);
const INTEGER = /^(?:0|-?[1-9]\d{0,14})$/;

export function elementsOf(name: string, args: Command): Elements | undefined {
  const positions = ELEMENT_POSITIONS.get(name);
  if (positions === undefined) return undefined;
  const [type, first, step] = positions;
  const names: string[] = [];
  for (let at = first; at < args.length; at += step) names.push(args[at] as string);
  return { type, names };
}

/** The state that later commands depend on. Commands are added from the last to the first. */
export class Dependencies {
  /** Null: the whole value of the key. */
  readonly keys: Map<string, { readonly type: string; readonly names: Set<string> } | null> = new Map();

  add({ keys, elements }: Write): void {
    for (const key of keys) {
      const known = this.keys.get(key);
      if (elements === undefined || known === null || (known !== undefined && known.type !== elements.type))
        this.keys.set(key, null);
      else if (known === undefined)
        this.keys.set(key, { type: elements.type, names: new Set(elements.names) });
      else for (const name of elements.names) known.names.add(name);
    }
  }

  isChangedBy({ keys, elements }: Write): boolean {
    for (const key of keys) {
      const known = this.keys.get(key);
      if (known === undefined) continue;
      if (known === null || known.type !== elements?.type) return true;
      for (const name of elements.names) if (known.names.has(name)) return true;
    }
    return false;
  }
}

/** Returns the reply of a command if it follows from the last write to its key. */
export function knownReply(name: string, args: Command, { value, length }: Write): Value | undefined {
  if (name === 'get' && args.length === 2) return value;
  if (length !== undefined && name === 'llen' && args.length === 2) return length;
  if (length !== undefined && isPush(name) && args.length > 2) return length + args.length - 2;
  if (name === 'incrby' && args.length === 3 && INTEGER.test(value ?? '') && INTEGER.test(args[2] ?? ''))
    return Number(value) + Number(args[2]);
  return undefined;
}

/** Returns what the reply of a write tells about its key. */
export function stateAfter(name: string, reply: Value): Pick<Write, 'value' | 'length'> {
  if (typeof reply !== 'number') return {};
  return name === 'incrby' ? { value: String(reply) } : isPush(name) ? { length: reply } : {};
}

function isPush(name: string): boolean {
  return name === 'rpush' || name === 'lpush';
}
