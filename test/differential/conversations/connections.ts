/** The connections of one run of a conversation on one server, and their transcripts. */
import { connect, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { elements, encode, replyEnd, RespClient } from '../../support/resp-client.ts';

/** Only detects a hang. */
const HANG_TIMEOUT_MS = 90_000;
const POLL_MS_MAX = 32;

/** The last frame of a connection that the server has closed. */
export const CLOSED = '(closed)';

export class HangError extends Error {
  override message = 'a server did not respond';
}

type Address = { readonly port: number } | { readonly path: string };

/** Redis or a node, with a connection that observes its clients for all conversations. */
export class Server {
  readonly name: string;
  readonly address: Address;
  readonly #observer: RespClient;
  #previous: Promise<unknown> = Promise.resolve();
  #next: { readonly requests: string[][]; readonly replies: Promise<string[]> } | null = null;

  static async at(name: string, address: Address): Promise<Server> {
    return new Server(name, address, await RespClient.connect(address));
  }

  private constructor(name: string, address: Address, observer: RespClient) {
    this.name = name;
    this.address = address;
    this.#observer = observer;
  }

  /** Sends a command in the observer's next pipeline. */
  async call(command: string): Promise<string> {
    if (this.#next === null) {
      const requests: string[][] = [];
      const replies = this.#previous.then(() => {
        this.#next = null;
        return this.#observer.sendRaw(requests);
      });
      this.#previous = replies;
      this.#next = { requests, replies };
    }
    const at = this.#next.requests.push(command.split(' ')) - 1;
    return render((await this.#next.replies)[at]!);
  }

  close(): void {
    this.#observer.close();
  }
}

export class Connection {
  id = '';
  isClosed = false;
  readonly socket: Socket;
  readonly #server: Server;

  constructor(server: Server, onFrame: (frame: string) => void) {
    this.#server = server;
    this.socket = connect({ host: '127.0.0.1', noDelay: true, ...server.address }).setEncoding('latin1');
    let received = '';
    this.socket.on('data', (chunk: string) => {
      received += chunk;
      for (let end = replyEnd(received, 0); end >= 0; end = replyEnd(received, 0)) {
        onFrame(render(received.slice(0, end)));
        received = received.slice(end);
      }
    });
    this.socket.on('error', () => {});
    this.socket.on('close', () => {
      if (this.isClosed) return;
      this.isClosed = true;
      onFrame(CLOSED);
    });
  }

  /** Requests that are written without waiting in between form one pipeline. */
  write(request: string): void {
    this.socket.cork();
    for (const command of request.split('; ')) this.socket.write(encode(command.split(' ')), 'latin1');
    process.nextTick(() => this.socket.uncork());
  }

  /** Asks the server about this client. */
  async state(): Promise<'blocked' | 'active' | 'gone'> {
    const flags = / flags=(\w+)/.exec(await this.#server.call(`CLIENT LIST ID ${this.id}`))?.[1];
    if (flags === undefined) return 'gone';
    return flags.includes('b') ? 'blocked' : 'active';
  }

  close(): void {
    this.isClosed = true;
    this.socket.destroy();
  }
}

/** What distinguishes the runs of one conversation. */
export interface Target {
  readonly prefix: string;
  readonly serverOf: (connection: string) => Server;
}

export class Connections implements Disposable {
  readonly #target: Target;
  readonly #onFrame: (connection: string, frame: string) => void;
  readonly #all = new Map<string, Connection>();
  #onChange: (() => void) | null = null;

  constructor(target: Target, onFrame: (connection: string, frame: string) => void) {
    this.#target = target;
    this.#onFrame = onFrame;
  }

  async open(names: Iterable<string>, resp3: ReadonlySet<string>): Promise<void> {
    for (const name of names) {
      const connection: Connection = new Connection(this.#target.serverOf(name), (frame) => {
        if (connection.id === '') connection.id = /"id" :(\d+)/.exec(frame)?.[1] ?? '';
        else this.#onFrame(name, frame.replaceAll(this.#target.prefix, '%'));
        this.#onChange?.();
      });
      this.#all.set(name, connection);
      connection.write(`HELLO ${resp3.has(name) ? 3 : 2}`);
    }
    await this.until(() => [...this.#all.values()].every(({ id }) => id !== ''));
  }

  get(name: string): Connection {
    return this.#all.get(name)!;
  }

  send(name: string, request: string): void {
    const withIds = request.replace(/#(\w)/g, (_, other: string) => this.get(other).id);
    this.get(name).write(withIds.replaceAll('%', this.#target.prefix));
  }

  async close(name: string): Promise<void> {
    this.get(name).close();
    await this.poll(async () => (await this.get(name).state()) === 'gone');
  }

  /** Waits for a condition that depends only on the received frames. */
  async until(condition: () => boolean, timeoutMs: number = HANG_TIMEOUT_MS): Promise<void> {
    if (condition()) return;
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    const timer = setTimeout(() => reject(new HangError()), timeoutMs);
    this.#onChange = () => {
      if (condition()) resolve();
    };
    await promise.finally(() => clearTimeout(timer));
  }

  /** Polls often enough to continue a conversation before the lagging follower has caught up. */
  async poll(condition: () => Promise<boolean>, timeoutMs: number = HANG_TIMEOUT_MS): Promise<void> {
    const deadline = performance.now() + timeoutMs;
    for (let delayMs = 1; !(await condition()); delayMs = Math.min(2 * delayMs, POLL_MS_MAX)) {
      if (performance.now() > deadline) throw new HangError();
      await sleep(delayMs);
    }
  }

  [Symbol.dispose](): void {
    for (const connection of this.#all.values()) connection.close();
  }
}

/** Returns the kind of a message or an invalidation in either protocol, and `null` for a reply. */
export function pushKind(frame: string): string | null {
  return /^[*>]\["([ps]?message|invalidate|tracking-redir-broken)" /.exec(frame)?.[1] ?? null;
}

/** Returns a frame as one line that keeps its types. */
function render(raw: string): string {
  if (/^[*~>%]\d/.test(raw))
    return `${raw[0]}[${elements(`*${raw.slice(1)}`)
      .map(render)
      .join(' ')}]`;
  if (!/^[$=]\d/.test(raw)) return raw.slice(0, -2);
  return (raw[0] === '=' ? '=' : '') + JSON.stringify(raw.slice(raw.indexOf('\n') + 1, -2));
}
