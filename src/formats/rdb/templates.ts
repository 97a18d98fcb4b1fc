/**
 * The hash templates of Redis 8.10. A snapshot lists each set of fields once, and a hash refers to it by an
 * ID. A dump must stand alone, so the fields are put back in front of the values.
 *
 * ```
 * template := id:length  count:length  field*
 * kind 30  := listpack of id, value*
 * kind 32  := id:length  value*
 * ```
 */
import { LargeMap } from '../../store/base/large-map.ts';
import { KIND, TEMPLATE_FIELDS } from '../../store/rdb/kinds.ts';
import type { Cursor } from '../input.ts';
import { readElements, skipStrings } from './extents.ts';

const LISTPACK_REFERENCE = 30;
const STRINGS_REFERENCE = 32;

interface Template {
  readonly count: number;
  /** The count and the fields, as they are in the file. */
  readonly bytes: Buffer;
}

export function refersToTemplate(kind: number): boolean {
  return kind === LISTPACK_REFERENCE || kind === STRINGS_REFERENCE;
}

export class Templates {
  readonly #byId = new LargeMap<number, Template>();

  read(cursor: Cursor): void {
    const id = cursor.length('the ID of a template');
    const from = cursor.taken;
    const count = cursor.length('the number of fields');
    skipStrings(cursor, count);
    // A view would keep its whole chunk of the file in memory.
    this.#byId.set(id, { count, bytes: Buffer.from(cursor.since(from)) });
  }

  /** Reads a hash that refers to a template. Returns the bytes of its dump, without the footer. */
  readHash(cursor: Cursor, kind: number): Buffer[] {
    const { offset, taken } = cursor;
    const isPacked = kind === LISTPACK_REFERENCE;
    const id = isPacked
      ? Number(readElements(cursor, 'the values')[0])
      : cursor.length('the ID of a template');
    const template =
      this.#byId.get(id) ?? cursor.corrupt('the ID of an earlier template', offset, String(id));
    const from = isPacked ? taken : cursor.taken;
    if (!isPacked) skipStrings(cursor, template.count);
    const head = Buffer.of(isPacked ? KIND.hashTemplateListpack : KIND.hashTemplate, TEMPLATE_FIELDS.strings);
    return [head, template.bytes, cursor.since(from)];
  }
}
