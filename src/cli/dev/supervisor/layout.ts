/** Chooses the ports and flags of the nodes of `kvorum/testing`. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { PEERS_MAX } from '../../../server/config/values.ts';
import type { Ports } from '../../../test-server/protocol.ts';
import { HOST } from '../node-process.ts';
import { settingsOf } from './arguments.ts';
import { Forwarder } from './forwarder.ts';
import { reservePort } from './reserved-port.ts';
import { TestNode } from './test-node.ts';

export async function reservePorts(): Promise<Ports> {
  return { port: await reservePort(), httpPort: await reservePort() };
}

/** Returns nodes that are not started yet. `args`: further arguments of `kvorum serve`. */
export async function layOut(directory: string, size: number, args: readonly string[]): Promise<TestNode[]> {
  if (size > PEERS_MAX)
    throw new Error(`option nodes: ${size}; expected a whole number from 1 to ${PEERS_MAX}`);
  const { flags, file, memory } = settingsOf(args);
  const shared = [...flags, `--host=${HOST}`];
  if (file !== '') {
    const path = join(directory, 'args.conf');
    writeFileSync(path, `${file}\n`);
    shared.push(`--config=${path}`);
  }

  const places = await Promise.all(
    Array.from({ length: size }, async (_, at) => ({
      id: `n${at + 1}`,
      ports: await reservePorts(),
      peerPort: size > 1 ? await reservePort() : null,
    })),
  );
  if (size > 1)
    shared.push(`--peers=${places.map(({ id, peerPort }) => `${id}=http://${HOST}:${peerPort}`).join()}`);
  const isIsolated = (id: string): boolean => nodes.some((node) => node.id === id && node.isIsolated);
  const nodes = places.map(({ id, ports, peerPort }) => {
    const own = [`--id=${id}`, `--port=${ports.port}`, `--http-port=${ports.httpPort}`];
    const node = new TestNode(id, ports, [...shared, ...own, `--data-dir=${join(directory, id)}`], memory);
    if (peerPort !== null)
      node.forwarder = new Forwarder({
        port: peerPort,
        target: () => ({ id, port: ports.httpPort }),
        isCut: (from, to) => from !== null && (isIsolated(from) || isIsolated(to)),
      });
    return node;
  });
  return nodes;
}
