/** Parses one HTTP/1.1 response (RFC 9112) to a request other than HEAD, from a node or from a proxy. */

/** Limit for the status line and the headers together, and for any other line. */
export const HEAD_BYTES_MAX: number = 64 * 1024;

const STATUS_LINE = /^HTTP\/1\.([01]) (\d{3})(?: |$)/;
const EMPTY: Buffer = Buffer.alloc(0);

export class ResponseParser {
  status = 0;
  /** By lower-case name. Repeated headers are joined with commas. */
  readonly headers: Map<string, string> = new Map();
  /** Whether the connection can carry another request after the response. */
  isReusable = false;
  readonly #body: Buffer[] = [];
  #state: 'head' | 'body' | 'chunkSize' | 'chunk' | 'chunkEnd' | 'trailer' | 'done' = 'head';
  /** Missing bytes of the body or the chunk. Infinity if the body ends with the connection. */
  #missing = 0;
  #unparsed = EMPTY;

  /** Returns the part of the body that has arrived since the last call. */
  takeBody(): Buffer {
    return Buffer.concat(this.takeChunks());
  }

  /** Like `takeBody`, but copies nothing. */
  takeChunks(): Buffer[] {
    return this.#body.splice(0);
  }

  /** Whether the end of the connection would complete the response. */
  get endsWithConnection(): boolean {
    return this.#missing === Infinity;
  }

  /** Returns whether the response is complete. Throws if it is malformed. */
  push(data: Buffer): boolean {
    this.#unparsed = this.#unparsed.length === 0 ? data : Buffer.concat([this.#unparsed, data]);
    while (this.#state !== 'done') if (!this.#step()) return false;
    if (this.#unparsed.length > 0) this.isReusable = false;
    return true;
  }

  /** Returns false if more data is needed. */
  #step(): boolean {
    const state = this.#state;
    if (state === 'body' || state === 'chunk') {
      this.#missing -= this.#readBody();
      if (this.#missing === 0) this.#state = state === 'body' ? 'done' : 'chunkEnd';
      return this.#missing === 0;
    }
    // Another protocol may never send the end of a head.
    if (state === 'head' && !'HTTP/'.startsWith(this.#unparsed.toString('latin1', 0, 5)))
      throw malformed('status line');
    const text = this.#takeUntil(state === 'head' ? '\r\n\r\n' : '\r\n');
    if (text === null) return false;
    if (state === 'head') this.#parseHead(text);
    else if (state === 'chunkSize') {
      if (!/^[\da-f]{1,12}[ \t]*(?:;|$)/i.test(text)) throw malformed('chunk size');
      this.#missing = Number.parseInt(text, 16);
      this.#state = this.#missing === 0 ? 'trailer' : 'chunk';
    } else if (text === '') this.#state = state === 'trailer' ? 'done' : 'chunkSize';
    else if (state === 'chunkEnd') throw malformed('chunk');
    return true;
  }

  /** Returns the number of bytes. */
  #readBody(): number {
    const part = this.#unparsed.subarray(0, this.#missing);
    this.#unparsed = this.#unparsed.subarray(part.length);
    this.#body.push(part);
    return part.length;
  }

  #takeUntil(delimiter: string): string | null {
    const data = this.#unparsed;
    const end = data.indexOf(delimiter);
    if ((end === -1 ? data.length : end) > HEAD_BYTES_MAX)
      throw new Error(`the response has more than ${HEAD_BYTES_MAX} bytes of headers`);
    if (end === -1) return null;
    this.#unparsed = data.subarray(end + delimiter.length);
    return data.toString('latin1', 0, end);
  }

  #parseHead(text: string): void {
    const [first = '', ...lines] = text.split('\r\n');
    const [, minorVersion, status] = STATUS_LINE.exec(first) ?? [];
    if (status === undefined) throw malformed('status line');
    this.status = Number(status);
    // An interim response is followed by the final one.
    if (this.status < 200) return;
    const { headers } = this;
    for (const line of lines) {
      const colon = line.indexOf(':');
      if (colon < 1) throw malformed('header');
      const name = line.slice(0, colon).toLowerCase();
      const value = line.slice(colon + 1).trim();
      headers.set(name, headers.has(name) ? `${headers.get(name)}, ${value}` : value);
    }
    this.isReusable = minorVersion === '1' && !/\bclose\b/i.test(headers.get('connection') ?? '');
    this.#startBody(headers.get('transfer-encoding'), headers.get('content-length'));
  }

  #startBody(coding: string | undefined, length: string | undefined): void {
    if (this.status === 204 || this.status === 304) this.#state = 'done';
    else if (coding !== undefined) {
      if (coding.toLowerCase() !== 'chunked' || length !== undefined) throw malformed('Transfer-Encoding');
      this.#state = 'chunkSize';
    } else {
      if (length !== undefined && !/^\d{1,15}$/.test(length)) throw malformed('Content-Length');
      this.#missing = Number(length ?? Infinity);
      this.isReusable &&= length !== undefined;
      this.#state = 'body';
    }
  }
}

function malformed(part: string): Error {
  return new Error(`the response is not valid HTTP: invalid ${part}`);
}
