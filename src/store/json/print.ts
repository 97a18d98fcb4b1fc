/** Writes JSON text. */
import { ByteWriter } from '../base/bytes.ts';
import type { Work } from './limits.ts';
import { floatText } from './numbers.ts';
import { Container, type Json, memoryOf } from './value.ts';
import { meter } from '../base/meter.ts';

/** The formatting options of JSON.GET. */
export interface Layout {
  indent: string;
  newline: string;
  space: string;
}

export const COMPACT: Readonly<Layout> = { indent: '', newline: '', space: '' };
const NEEDS_ESCAPE = /[^ !#-[\]-\xff]/;
/** Strings are escaped in chunks, because an escaped string could exceed the maximum string length. */
const PIECE_BYTES = 65_536;
/** V8 allocates buffers up to this size on its heap, which is cheap. */
const BUFFER_BYTES = 64;

export function printJson(value: Json, work: Work, layout: Layout = COMPACT): string {
  // A value's memory size is an upper bound on the length of its text, excluding escapes and formatting.
  work.output(memoryOf(value));
  const printer = new Printer(work, layout);
  printer.value(value, 0);
  meter.require(2 * printer.writer.length);
  meter.report(printer.writer.length);
  return printer.writer.view().toString('latin1');
}

class Printer {
  readonly writer = new ByteWriter(BUFFER_BYTES);
  readonly #work: Work;
  readonly #layout: Layout;

  constructor(work: Work, layout: Layout) {
    this.#work = work;
    this.#layout = layout;
  }

  value(value: Json, depth: number): void {
    if (value instanceof Container) this.#container(value, depth);
    else if (typeof value === 'string') this.#string(value);
    else this.writer.characters(typeof value === 'number' ? floatText(value) : String(value));
  }

  #container(container: Container, depth: number): void {
    const { writer } = this;
    const named = container.isNamed;
    writer.characters(named ? '{' : '[');
    container.forEach((value, position) => {
      if (position > 0) writer.characters(',');
      this.#line(depth + 1);
      if (named) {
        this.#string(container.nameAt(position));
        writer.characters(':');
        this.#blanks(this.#layout.space, 1);
      }
      this.value(value, depth + 1);
    });
    if (container.size > 0) this.#line(depth);
    writer.characters(named ? '}' : ']');
  }

  #line(depth: number): void {
    this.#blanks(this.#layout.newline, 1);
    this.#blanks(this.#layout.indent, depth);
  }

  #blanks(text: string, times: number): void {
    if (text === '') return;
    this.#work.output(text.length * times);
    this.#requireBuffer(text.length * times);
    this.writer.characters(text.repeat(times));
  }

  /** Requires twice the size, because the buffer doubles as it grows. */
  #requireBuffer(more: number): void {
    meter.require(2 * (this.writer.length + more));
  }

  #string(text: string): void {
    this.writer.characters('"');
    for (let at = 0; at < text.length; at += PIECE_BYTES) {
      const piece = text.slice(at, at + PIECE_BYTES);
      const escaped = NEEDS_ESCAPE.test(piece) ? JSON.stringify(piece).slice(1, -1) : piece;
      this.#work.output(escaped.length - piece.length);
      this.#requireBuffer(escaped.length);
      this.writer.characters(escaped);
    }
    this.writer.characters('"');
  }
}
