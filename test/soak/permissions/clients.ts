/** Clients of all kinds. Each repeats one request and records every successful reply. */
import { connect, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import type { NodeProcess } from '../../support/nodes/cluster.ts';
import { ReplyError, RespClient, type WireReply } from '../../support/resp-client.ts';
import type { Credentials, Action, Span } from './rules.ts';

/** A successful reply. */
export interface Success {
  readonly how: string;
  readonly node: string;
  readonly who: Credentials;
  readonly deed: Action;
  readonly login: Span;
  readonly request: Span;
  readonly reply: string;
}

/** The node, user and request of a client. */
export interface Task {
  readonly node: NodeProcess;
  readonly who: Credentials;
  readonly deed: Action;
}

/** Sends one request. Resolves to `null` if the node returned an error. Rejects if there was no reply. */
export type Ask = () => Promise<Success | null>;
/** Prepares a client, which may keep an earlier connection. */
export type Kind = (task: Task, closers: (() => void)[]) => Ask;

const TIMEOUT_MS = 20_000;
/** Delay of the body of an HTTP request, in ms. */
const BODY_DELAY_MS = 60;
const LOCAL = '127.0.0.1';

function requestOf({ command, name }: Action): string[] {
  return command === 'get' ? ['GET', name] : ['SET', name, `by a client at ${performance.now()}`];
}

/** A connection that is opened when needed and logs in once. */
class PersistentConnection {
  readonly #task: Task;
  readonly #first: readonly (readonly string[])[];
  #client: RespClient | null = null;
  #login: Span = { from: 0, to: 0 };

  constructor(task: Task, first: readonly (readonly string[])[], closers: (() => void)[]) {
    this.#task = task;
    this.#first = first;
    closers.push(() => this.#client?.close());
  }

  async ask(requests: readonly (readonly string[])[]): Promise<{ replies: WireReply[]; login: Span }> {
    const { node, who } = this.#task;
    if (this.#client === null || this.#client.closed) {
      const from = performance.now();
      const client = await RespClient.connect(node);
      this.#client = client;
      const login = who.password === null ? [] : [['AUTH', who.user, who.password]];
      const replies = await client.send([...login, ...this.#first, ['PING']], TIMEOUT_MS);
      this.#login = { from, to: performance.now() };
      if (login.length > 0 && replies[0] instanceof ReplyError) {
        client.close();
        return { replies: [replies[0]], login: this.#login };
      }
    }
    return { replies: await this.#client.send(requests, TIMEOUT_MS), login: this.#login };
  }
}

/**
 * Sends the commands that `requests` returns over a persistent connection. Only the last reply is checked.
 */
function standing(
  how: string,
  first: readonly (readonly string[])[],
  requests: (deed: Action) => readonly (readonly string[])[],
): Kind {
  return (task, closers) => {
    const connection = new PersistentConnection(task, first, closers);
    return async () => {
      const from = performance.now();
      const { replies, login } = await connection.ask(requests(task.deed));
      const request = { from, to: performance.now() };
      return success(how, task, login, request, replies.at(-1) ?? null);
    };
  };
}

function success(how: string, task: Task, login: Span, request: Span, reply: WireReply): Success | null {
  const last = Array.isArray(reply) ? (reply as readonly WireReply[]).at(-1) : reply;
  if (last instanceof ReplyError || last === undefined) return null;
  const { node, who, deed } = task;
  return { how, node: node.id, who, deed, login, request, reply: JSON.stringify(last) };
}

const fresh: Kind = (task) => async () => {
  const from = performance.now();
  const client = await RespClient.connect(task.node);
  try {
    const { user, password } = task.who;
    const login = password === null ? [] : [['AUTH', user, password]];
    const replies = await client.send([...login, requestOf(task.deed)], TIMEOUT_MS);
    const span = { from, to: performance.now() };
    // After a wrong password, the following commands run as the user `default`.
    const refused = login.length > 0 && replies[0] instanceof ReplyError;
    const as = refused ? { ...task, who: { user: 'default', password: null } } : task;
    return success('new connection', as, span, span, replies.at(-1) ?? null);
  } finally {
    client.close();
  }
};

/** Returns an HTTP client. With `late`, the body is sent some time after the headers. */
function http(scheme: 'Basic' | 'Bearer', late: boolean): Kind {
  return (task, closers) => async () => {
    const { user, password } = task.who;
    const shown = scheme === 'Basic' ? Buffer.from(`${user}:${password}`).toString('base64') : password;
    const body = JSON.stringify(requestOf(task.deed));
    const head = [
      'POST /v1/command HTTP/1.1',
      'host: localhost',
      'connection: close',
      'content-type: application/json',
      ...(password === null ? [] : [`authorization: ${scheme} ${shown}`]),
      `content-length: ${body.length}`,
    ];
    const socket = connect(task.node.httpPort, LOCAL);
    closers.push(() => socket.destroy());
    const reply = textOf(socket);
    socket.write(`${head.join('\r\n')}\r\n\r\n`);
    if (late) await sleep(BODY_DELAY_MS);
    // The request counts as sent when all of it is sent.
    const from = performance.now();
    socket.write(body);
    const text = await reply;
    const span = { from, to: performance.now() };
    if (!text.startsWith('HTTP/1.1 200')) return null;
    const as = scheme === 'Bearer' ? { ...task, who: { user: 'default', password } } : task;
    return success(
      `HTTP ${scheme}${late ? ', body late' : ''}`,
      as,
      span,
      span,
      text.split('\r\n\r\n')[1] ?? '',
    );
  };
}

/** Returns everything received until either side closes the connection. */
function textOf(socket: Socket): Promise<string> {
  return new Promise((resolve) => {
    let text = '';
    socket.setTimeout(TIMEOUT_MS, () => socket.destroy());
    socket.setEncoding('latin1');
    socket.on('data', (chunk: string) => (text += chunk));
    socket.on('error', () => socket.destroy());
    socket.on('close', () => resolve(text));
  });
}

const transaction = (deed: Action): string[][] => [['MULTI'], requestOf(deed), ['EXEC']];
const script = ({ command, name }: Action): string[][] => [
  ['EVAL', 'return redis.call(unpack(ARGV))', '1', name, ...requestOf({ command, name })],
];

/**
 * When the administrator published each message, by the number in its text. Messages are published all the
 * time.
 */
export type Published = readonly number[];

/** Subscribes to the task's channel until the connection is closed. Calls `onMessage` for each message. */
export function listen(task: Task, published: Published, onMessage: (success: Success) => void): Socket {
  const { node, who, deed } = task;
  const from = performance.now();
  const socket = connect(node.port, LOCAL);
  const login = who.password === null ? '' : `AUTH ${who.user} ${who.password}\r\n`;
  let text = '';
  let subscribed = 0;
  socket.setEncoding('latin1');
  socket.on('data', (chunk: string) => {
    text += chunk;
    const to = performance.now();
    if (subscribed === 0 && text.includes('subscribe')) subscribed = to;
    for (const [reply, number] of text.matchAll(/<(\d+)>/g)) {
      const request = { from: published[Number(number)] ?? 0, to };
      const as = text.startsWith('-') ? { user: 'default', password: null } : who;
      onMessage({
        how: 'subscription',
        node: node.id,
        who: as,
        deed,
        login: { from, to: subscribed },
        request,
        reply,
      });
    }
    text = text.slice(0, 1) + text.slice(1).replaceAll(/<\d+>/g, '');
  });
  socket.on('error', () => socket.destroy());
  socket.write(`${login}SUBSCRIBE ${deed.name}\r\n`);
  return socket;
}

export const KINDS: readonly Kind[] = [
  fresh,
  standing('open connection', [], (deed) => [requestOf(deed)]),
  standing('open connection after READONLY', [['READONLY']], (deed) => [requestOf(deed)]),
  standing('transaction', [], transaction),
  standing('transaction after READONLY', [['READONLY']], transaction),
  standing('script', [], script),
  http('Basic', false),
  http('Basic', true),
  http('Bearer', false),
];
