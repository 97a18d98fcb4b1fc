/**
 * Tracks what has changed (names only, no values) in slots that are being copied. Part of the replicated
 * state, so a migration resumes where it was after any restart or election.
 *
 * Each change gets the next sequence number, and only the latest number is kept for each name. A target that
 * has copied all changes up to some number needs only the names with higher numbers.
 */
import type { ByteReader, ByteWriter } from '../base/bytes.ts';
import { LinkedMap } from '../base/linked-map.ts';

/**
 * What has changed: a key (identified by its database number), a session, an idempotency key (`name`), a
 * gateway's sender, a script, or a whole database.
 */
export type Subject = number | 'session' | 'name' | 'sender' | 'script' | 'database';

/**
 * If the list of changes exceeds this size, the copy is aborted, because the slots change faster than they
 * are copied.
 */
export const CHANGES_BYTES_MAX: number = 64 * 1024 * 1024;
const NAME_OVERHEAD_BYTES = 96;

export interface Change {
  readonly number: number;
  readonly subject: Subject;
  readonly name: string;
}

export function writeChange(writer: ByteWriter, { number, subject, name }: Change): void {
  writer.varint(number);
  writer.string(JSON.stringify(subject));
  writer.string(name);
}

export class Changes {
  /** The number of the last change. */
  last = 0;
  bytes = 0;
  /** The latest change number for each subject and name, oldest change first. */
  readonly #numbers = new LinkedMap<string, number>();

  record(subject: Subject, name: string, number: number = this.last + 1): void {
    const text = `${subject} ${name}`;
    if (this.#numbers.moveToEnd(text) === undefined) this.bytes += text.length + NAME_OVERHEAD_BYTES;
    this.#numbers.set(text, number);
    this.last = Math.max(this.last, number);
  }

  /** Records the rest of a snapshot record, which {@link writeChange} has written. */
  restore(reader: ByteReader): void {
    while (reader.remaining > 0) {
      const number = reader.varint('a change');
      this.record(JSON.parse(reader.string('a subject')) as Subject, reader.string('a name'), number);
    }
  }

  has(subject: Subject, name: string): boolean {
    return this.#numbers.has(`${subject} ${name}`);
  }

  delete(subject: Subject, name: string): void {
    const text = `${subject} ${name}`;
    if (this.#numbers.delete(text)) this.bytes -= text.length + NAME_OVERHEAD_BYTES;
  }

  forgetUpTo(last: number): void {
    for (const [text, number] of this.#numbers) {
      if (number > last) return;
      this.#numbers.delete(text);
      this.bytes -= text.length + NAME_OVERHEAD_BYTES;
    }
  }

  /**
   * Yields the changes with a number above `last`, oldest first. No change may be recorded during the
   * iteration.
   */
  *after(last: number): Generator<Change, void> {
    for (const [text, number] of this.#numbers) {
      if (number <= last) continue;
      const end = text.indexOf(' ');
      const subject = text.slice(0, end);
      yield {
        number,
        subject: subject < 'a' ? Number(subject) : (subject as Subject),
        name: text.slice(end + 1),
      };
    }
  }
}
