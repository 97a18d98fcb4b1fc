/** Sends requests whose replies may be too large to keep. */
import { connect } from 'node:net';
import { encode } from '../../support/resp-client.ts';
import type { Request } from './data.ts';

const KEPT_BYTES = 200;
const REPLY_TIMEOUT_MS = 120_000;

export interface Replies {
  /** The first line of the first reply. */
  readonly first: string;
  /** The last error near the end of the replies, if any. */
  readonly error: string | undefined;
  readonly bytes: number;
}

/** Uses a new connection, so that no request affects later ones. Resolves when the node has closed it. */
export function sendDiscarding(port: number, requests: readonly Request[]): Promise<Replies> {
  const encoded = Buffer.from([...requests, ['QUIT']].map(encode).join(''), 'latin1');
  return new Promise((resolve, reject) => {
    const socket = connect({ host: '127.0.0.1', port, noDelay: true });
    let [head, tail, bytes] = ['', '', 0];
    socket.setTimeout(REPLY_TIMEOUT_MS, () => {
      reject(new Error(`no reply for ${REPLY_TIMEOUT_MS} ms`));
      socket.destroy();
    });
    socket.on('data', (chunk: Buffer) => {
      if (bytes < KEPT_BYTES) head += chunk.toString('latin1', 0, KEPT_BYTES);
      tail = tail.slice(-2 * KEPT_BYTES) + chunk.subarray(-2 * KEPT_BYTES).toString('latin1');
      bytes += chunk.length;
    });
    // A node may disconnect a client that exceeds a limit.
    socket.on('error', () => {});
    socket.on('close', () => {
      const error = tail.split('\r\n').findLast((line) => /^-[A-Z]/.test(line));
      resolve({ first: head.split('\r\n', 1)[0]!, error, bytes });
    });
    socket.write(encoded);
  });
}
