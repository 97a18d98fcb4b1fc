import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { createServer } from 'node:tls';
import { expect, test } from 'vitest';
import { temporaryDirectory } from '../../../support/temporary.ts';
import { SocketPool } from '../../../../src/client/cluster/socket-pool.ts';
import { issue } from './certificates.ts';

/** The IPv6 form of 127.0.0.1, which also works in containers without the address ::1. */
const HOST = '::ffff:7f00:1';
const WRONG_NAME = 'ERR_TLS_CERT_ALTNAME_INVALID';

test.for([
  [`IP:${HOST}`, {}, 'connected'],
  ['IP:::2', {}, WRONG_NAME],
  ['IP:::2', { checkServerIdentity: () => undefined }, 'connected'],
  [`IP:${HOST}`, { servername: 'other' }, WRONG_NAME],
  [`IP:${HOST}`, { ca: [] }, 'DEPTH_ZERO_SELF_SIGNED_CERT'],
] satisfies [string, object, string][])(
  'at an IPv6 address, a certificate for %s with the options %j gives %s',
  async ([name, options, expected]) => {
    const { key, cert } = issue(temporaryDirectory(), null, 'node', [`subjectAltName=${name}`]);
    await using server = createServer({ key, cert }).listen(0, '127.0.0.1');
    await once(server, 'listening');
    const url = new URL(`https://[${HOST}]:${(server.address() as AddressInfo).port}`);
    const socket = new SocketPool(url, { ca: cert, ...options }).connect();
    const outcome = await once(socket, 'secureConnect').then(
      () => 'connected',
      ({ code }: NodeJS.ErrnoException) => code,
    );
    socket.destroy();
    expect(outcome).toBe(expected);
  },
);
