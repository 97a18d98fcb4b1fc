/** A read round for callers that have no request of their own. */
import { noReply } from '../../store/reply.ts';
import type { Engine } from './engine.ts';
import type { Client } from './request.ts';

/** Resolves to true when this node has applied everything acknowledged so far; false without a leader. */
export function awaitReadRound(engine: Pick<Engine, 'submit'>): Promise<boolean> {
  const { promise, resolve: done } = Promise.withResolvers<boolean>();
  const client: Client = {
    reply: noReply,
    settled: () => done(true),
    watched() {},
    repeated() {},
    refused() {},
  };
  engine.submit('read', { kind: 'text', client, write() {}, refused: () => done(false) });
  return promise;
}
