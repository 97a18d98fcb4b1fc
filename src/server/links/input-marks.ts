/** Remembers where a connection's unfinished requests start in its input. */

/** The numbers of one request: see {@link InputMarks.add}. */
const FIELDS = 3;
const FINISHED_FIELDS_MAX: number = 1024 * FIELDS;

export class InputMarks {
  readonly #marks: number[] = [];
  #first = 0;
  #end = 0;

  /** Of the first unfinished request. */
  get start(): number {
    return this.#marks[this.#first] ?? 0;
  }

  get resume(): number {
    return this.#marks[this.#first + 1] ?? 0;
  }

  /** `resume`: as in a checkpoint before the request. `replies`: how many precede its own. */
  add(start: number, resume: number, replies: number): void {
    const marks = this.#marks;
    marks[this.#end++] = start;
    marks[this.#end++] = resume;
    marks[this.#end++] = replies;
  }

  /** Forgets the requests that have their reply among the first `written`, except for the last request. */
  advance(written: number): void {
    const marks = this.#marks;
    while (this.#first + FIELDS < this.#end && (marks[this.#first + FIELDS + 2] ?? 0) <= written)
      this.#first += FIELDS;
    if (this.#first < FINISHED_FIELDS_MAX) return;
    marks.splice(0, this.#first);
    this.#end -= this.#first;
    this.#first = 0;
  }

  clear(): void {
    if (this.#marks.length > FINISHED_FIELDS_MAX) this.#marks.length = 0;
    this.#first = this.#end = 0;
  }
}
