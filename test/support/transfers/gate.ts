/** A TCP relay that holds back one request, so that a test can act at an exact step of a transfer. */
import { once } from 'node:events';
import { type AddressInfo, connect, createServer } from 'node:net';
import { onTestFinished } from 'vitest';
import type { Address } from '../resp-client.ts';

/** A pattern may span several reads, up to this length. */
const RECENT_BYTES = 2 ** 17;

/**
 * The bytes that complete the first match wait until `act` has finished. They are forwarded even if their
 * sender dies.
 */
export async function startGate(to: Address, pattern: RegExp, act: () => Promise<unknown>): Promise<Address> {
  let isOpen = false;
  const server = createServer({ noDelay: true }, (near) => {
    const far = connect({ host: '127.0.0.1', port: to.port, noDelay: true });
    let recent = '';
    let sent: Promise<unknown> = Promise.resolve();
    for (const socket of [near, far]) socket.on('error', () => {});
    far.on('data', (bytes) => near.write(bytes)).on('close', () => near.destroy());
    near.on('close', () => void sent.then(() => far.end()));
    near.on('data', (bytes: Buffer) => {
      if (!isOpen) recent = recent.slice(-RECENT_BYTES) + bytes.toString('latin1');
      if (!isOpen && pattern.test(recent)) [isOpen, sent] = [true, sent.then(act)];
      sent = sent.then(() => far.write(bytes));
    });
  });
  onTestFinished(() => void server.close());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return { port: (server.address() as AddressInfo).port };
}
