/** One connection of a subscriber, which records its messages and never reconnects. */
import { connect, type Socket } from 'node:net';
import { connect as connectTls } from 'node:tls';
import { type Address, type Args, decode, elements, encode, replyEnd } from './resp-client.ts';

export class Subscriber {
  readonly received: Set<string> = new Set();
  /** Resolves when the connection is closed, and everything before that has been read. */
  readonly ended: Promise<void>;
  /** Resolves to false if the subscription is rejected, or the connection is closed first. */
  readonly subscribed: Promise<boolean>;
  isUnsubscribed = false;
  readonly #socket: Socket;
  #unparsed = '';

  /** The last of the requests subscribes. */
  constructor({ port, credentials }: Address, ...requests: readonly Args[]) {
    const address = { host: '127.0.0.1', port };
    this.#socket =
      credentials === undefined ? connect(address) : connectTls({ ...address, ca: credentials.ca });
    const subscribed = Promise.withResolvers<boolean>();
    this.subscribed = subscribed.promise;
    this.ended = new Promise((resolve) => this.#socket.on('close', () => resolve()));
    void this.ended.then(() => subscribed.resolve(false));
    this.#socket.setEncoding('latin1').on('error', () => {});
    this.#socket.on('data', (chunk: string) => {
      for (const reply of this.#replies(chunk)) {
        if (reply.startsWith('-')) this.close();
        const parts = elements(reply).map((part) => decode(part) as string);
        const [kind = ''] = parts;
        if (/^[ps]?message$/.test(kind)) this.received.add(parts.at(-1)!);
        else if (/^[ps]?subscribe$/.test(kind)) subscribed.resolve(true);
        else if (/^[ps]?unsubscribe$/.test(kind)) this.isUnsubscribed = true;
      }
    });
    if (credentials !== undefined) this.send(['AUTH', credentials.password]);
    for (const request of requests) this.send(request);
  }

  get isClosed(): boolean {
    return this.#socket.destroyed;
  }

  send(request: Args): void {
    this.#socket.write(encode(request), 'latin1');
  }

  close(): void {
    this.#socket.destroy();
  }

  *#replies(chunk: string): Generator<string> {
    const bytes = this.#unparsed + chunk;
    let at = 0;
    for (let end; (end = replyEnd(bytes, at)) >= 0; at = end) yield bytes.slice(at, end);
    this.#unparsed = bytes.slice(at);
  }
}
