/**
 * A Redis client that costs little more than its system calls. A connection encodes its batch once, writes
 * new digits into it for every send, and only counts the replies.
 */
import { connect, type Socket } from 'node:net';

import { connected, dial, type TlsLogin } from './dial.ts';
import { type Connection, type Done, eachKey, withClients } from './load.ts';
import { ReplyCounter } from './reply-counter.ts';
import {
  type Command,
  keyOf,
  NUMBER,
  OPERATIONS,
  RANDOM,
  valueOf,
  type Workload,
  workloadOf,
  writeDigits,
} from './workloads.ts';

const REPLY_TIMEOUT_MS = 30_000;
/** Bytes of values per batch when keys are prefilled. */
const FILL_BYTES = 25_000;
/** All connections share this buffer: each read is counted before the next one. */
const READ_BUFFER = Buffer.allocUnsafe(2 ** 18);

/** One command as an array of bulk strings. */
export function encode(words: Command): string {
  return `*${words.length}\r\n${words.map((word) => `$${word.length}\r\n${word}\r\n`).join('')}`;
}

/** A socket with one exchange in flight at a time. */
export class RespSocket {
  readonly socket: Socket;
  readonly #replies = new ReplyCounter();
  #done: Done | null = null;

  private constructor(host: string, port: number, login?: TlsLogin) {
    const onread = { buffer: READ_BUFFER, callback: (length: number) => this.#received(length) };
    this.socket = dial({ host, port, onread }, login)
      .on('error', (error) => this.#finish(error))
      .on('close', () => this.#finish(new Error('the server closed the connection')));
  }

  static async open(host: string, port: number, greeting?: Command, login?: TlsLogin): Promise<RespSocket> {
    const line = new RespSocket(host, port, login);
    await connected(line.socket);
    if (login?.password !== undefined) await line.#call(['AUTH', login.password]);
    if (greeting !== undefined) await line.#call(greeting);
    return line;
  }

  #call(command: Command): Promise<void> {
    return new Promise((resolve, reject) => {
      this.exchange(Buffer.from(encode(command)), 1, (error) => (error ? reject(error) : resolve()));
    });
  }

  exchange(request: Buffer, replies: number, done: Done): void {
    this.#replies.missing = replies;
    this.#done = done;
    if (request.length > 0) this.socket.write(request);
  }

  #received(length: number): boolean {
    const problem = this.#replies.count(READ_BUFFER, length);
    if (problem !== null) this.socket.destroy(new Error(problem));
    else if (this.#replies.missing === 0) this.#finish();
    return true;
  }

  #finish(error?: Error): void {
    const done = this.#done;
    this.#done = null;
    done?.(error);
  }
}

/** `afterBatch` follows every batch. The client waits for its reply, but it is not an operation. */
export async function connectResp(
  host: string,
  port: number,
  workload: Workload,
  client: number,
  afterBatch: readonly Command[] = [],
  login?: TlsLogin,
): Promise<Connection> {
  const { verb, pipeline, valueBytes, atFollowers } = workload;
  const { commands, receiver, script } = OPERATIONS[verb];
  const [key, own] = [keyOf(workload), `client:${client}`];
  const operations = Array.from({ length: pipeline }, (_, at) =>
    commands({ key, own, value: valueOf(client * pipeline + at, valueBytes - RANDOM.length) + RANDOM }),
  );
  const text = operations.flat().map(encode).join('');
  const batch = Buffer.from(text + afterBatch.map(encode).join(''), 'latin1');
  const [size, replies] = [text.length / pipeline, operations[0]?.length ?? 0];
  const numbers = offsetsOf(NUMBER, batch.subarray(0, size));
  const randoms = offsetsOf(RANDOM, batch.subarray(0, size));
  const loading = script === undefined ? undefined : ['SCRIPT', 'LOAD', script];
  const line = await RespSocket.open(host, port, atFollowers ? ['READONLY'] : loading, login);
  const sender: Connection = {
    send(nextKey, count, done) {
      // The batch buffer can be overwritten: all replies to the previous batch have arrived, so the socket
      // has sent it. A short batch is the end of the buffer.
      const first = (pipeline - count) * size;
      for (let start = first; start < text.length; start += size) {
        const number = nextKey();
        for (const at of numbers) writeDigits(batch, start + at, number);
        for (const at of randoms) writeDigits(batch, start + at, Math.random() * 10 ** RANDOM.length);
      }
      line.exchange(first === 0 ? batch : batch.subarray(first), count * replies + afterBatch.length, done);
    },
    close: () => line.socket.destroy(),
  };
  if (receiver === undefined) return sender;
  const { once: greeting, each } = receiver(own);
  return withReceiver(
    sender,
    await RespSocket.open(host, port, greeting, login),
    each === undefined ? '' : encode(each),
  );
}

/** Completes a batch only when `receiver` has also received a reply for each operation. */
function withReceiver(sender: Connection, receiver: RespSocket, request: string): Connection {
  return {
    send(nextKey, count, done) {
      let open = 2;
      const half: Done = (error) => {
        open -= 1;
        if (open === 0 || error !== undefined) done(error);
      };
      receiver.exchange(Buffer.from(request.repeat(count)), count, half);
      sender.send(nextKey, count, half);
    },
    close() {
      sender.close();
      receiver.socket.destroy();
    },
  };
}

function offsetsOf(mark: string, bytes: Buffer): number[] {
  const offsets: number[] = [];
  for (let at = bytes.indexOf(mark); at >= 0; at = bytes.indexOf(mark, at + mark.length)) offsets.push(at);
  return offsets;
}

/** Runs the workload's operation once for every key. */
export async function fillResp(
  host: string,
  port: number,
  workload: Workload = workloadOf('SET'),
  login?: TlsLogin,
): Promise<void> {
  await withClients(
    { ...workload, clients: 4, pipeline: Math.ceil(FILL_BYTES / workload.valueBytes), atFollowers: false },
    (filling, client) => connectResp(host, port, filling, client, [], login),
    (run) => run(eachKey(0, workload.keys)),
  );
}

/** Sends one command on a new connection. Returns a bulk string, or else the reply's first line. */
export function askResp(host: string, port: number, words: Command): Promise<string> {
  return new Promise((resolve, reject) => {
    let text = '';
    const socket = connect({ host, port }, () => socket.write(encode(words)));
    socket.setTimeout(REPLY_TIMEOUT_MS, () =>
      socket.destroy(new Error(`no reply within ${REPLY_TIMEOUT_MS} ms`)),
    );
    socket.on('data', (chunk) => {
      text += chunk.toString('latin1');
      const end = text.indexOf('\r\n');
      const bulk = text.startsWith('$') ? Number(text.slice(1, end)) : -1;
      if (end < 0 || text.length < end + 2 + bulk) return;
      resolve(bulk < 0 ? text.slice(0, end) : text.slice(end + 2, end + 2 + bulk));
      socket.destroy();
    });
    socket.on('error', reject).on('close', () => reject(new Error('closed without a reply')));
  });
}
