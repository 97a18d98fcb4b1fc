/** Requests that reach a node together with the end of their TLS handshake, as at a busy node. */
import { connect as connectTcp } from 'node:net';
import { Duplex } from 'node:stream';
import { connect } from 'node:tls';
import { expect, test } from 'vitest';
import { emptyCluster, folder } from '../../../support/resources.ts';
import { AS_CA, AS_NODE, flagsFor, issue, saved } from './certificates.ts';
import { hasTool } from '../../../support/tools.ts';

/** Returns what the node sends until it closes the connection. */
async function sendWithHandshake(port: number, ca: string, request: string): Promise<string> {
  const tcp = connectTcp(port, '127.0.0.1');
  const link = new Duplex({
    read() {},
    write(chunk, _encoding, done) {
      tcp.write(chunk);
      done();
    },
  });
  tcp.once('data', () => tcp.cork());
  tcp.on('data', (chunk) => link.push(chunk));
  tcp.on('close', () => link.push(null)).on('error', () => {});
  const socket = connect({ socket: link, ca, servername: 'localhost' });
  socket.once('secureConnect', () => socket.write(request, () => tcp.uncork()));
  return (await socket.toArray()).join('');
}

test.runIf(hasTool('openssl'))('an invalid request gets its error before the close', async () => {
  const root = folder();
  const ca = issue(root, null, 'ca', AS_CA);
  const files = saved(root, { ...issue(root, ca, 'n1', AS_NODE), ca: ca.cert });
  const flags = [...flagsFor(files), '--cluster-secret', 'a-secret-of-the-cluster'];
  const cluster = Object.assign(emptyCluster(flags), { ca: ca.cert });
  const { port, httpPort } = await (await cluster.bootstrap(1)).leader();
  // How the node's reads divide a request varies.
  for (const [to, request, error] of [
    // Empty lines are ignored. They fill the node's first read, so the request arrives in a second one.
    [httpPort, `${'\r\n'.repeat(35_000)}*1\r\n`, 'HTTP/1.1 400 '],
    [httpPort, '*1\r\n$4\r\nPING\r\n', 'HTTP/1.1 400 '],
    [httpPort, `GET /livez HTTP/1.1\r\ncookie: ${'x'.repeat(20_000)}\r\n\r\n`, 'HTTP/1.1 431 '],
    [port, '*x\r\n', '-ERR Protocol error'],
  ] as const)
    for (let round = 0; round < 30; round++)
      expect(await sendWithHandshake(to, ca.cert, request)).toContain(error);
});
